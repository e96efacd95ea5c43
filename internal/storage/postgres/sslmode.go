package postgres

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgservicefile"
	"github.com/jackc/pgx/v5/pgconn"
)

var errNoSSLMode = errors.New("the database is not on loopback, and no sslmode is set: add sslmode=verify-full, with " +
	"sslrootcert for a private CA, or sslmode=prefer to connect without verifying the server")

// CheckSSLMode returns an error if a URL names a remote database and no sslmode. Open reports all other faults.
func CheckSSLMode(url string) error {
	if _, err := parseURL(url); errors.Is(err, errNoSSLMode) {
		return errNoSSLMode
	}
	return nil
}

// requireSSLMode refuses pgx's default of prefer beyond loopback, because anybody on the way could pose as the server.
// resolves says that c.LookupFunc returns the addresses of hostaddr.
func requireSSLMode(connString string, c *pgconn.Config, resolves bool) error {
	all := targets(c)
	mayBePlain := slices.ContainsFunc(all, func(t *pgconn.FallbackConfig) bool { return t.TLSConfig == nil })
	if !mayBePlain || sslMode(connString) != "" {
		return nil
	}
	for _, t := range all {
		hosts := []string{t.Host}
		if resolves {
			hosts, _ = c.LookupFunc(context.Background(), t.Host) // it only reads a map
		}
		// A Unix socket has no TLS.
		if t.TLSConfig != nil && slices.ContainsFunc(hosts, isRemote) {
			return errNoSSLMode
		}
	}
	return nil
}

func isRemote(host string) bool { return host != "localhost" && !net.ParseIP(host).IsLoopback() }

// sslMode returns the sslmode that pgx has found, which it does not tell. The connection string overrides the service
// file, which overrides the environment. An empty value overrides too, and pgx then uses its default.
func sslMode(connString string) string {
	given := settingsOf(connString)
	if mode, found := given["sslmode"]; found {
		return mode
	}
	if mode, found := serviceSettings(given)["sslmode"]; found {
		return mode
	}
	return os.Getenv("PGSSLMODE")
}

// serviceSettings returns those of the service that a connection string or the environment names, if any.
func serviceSettings(given map[string]string) map[string]string {
	name := cmp.Or(given["service"], os.Getenv("PGSERVICE"))
	if name == "" {
		return nil
	}
	home, _ := os.UserHomeDir() // without one, pgx has no default either
	path := cmp.Or(given["servicefile"], os.Getenv("PGSERVICEFILE"), filepath.Join(home, ".pg_service.conf"))
	file, err := pgservicefile.ReadServicefile(path)
	if err != nil {
		return nil
	}
	service, err := file.GetService(name)
	if err != nil {
		return nil
	}
	return service.Settings
}

var (
	// keywordValue matches one setting of a connection string that is not a URL.
	keywordValue = regexp.MustCompile(`(\w+)\s*=\s*(?:'((?:\\.|[^'\\])*)'|((?:\\.|[^\s\\])*))`)
	escaped      = regexp.MustCompile(`\\(.)`)
)

// settingsOf returns the last value of each parameter in a connection string that pgx has accepted.
func settingsOf(connString string) map[string]string {
	settings := map[string]string{}
	if strings.HasPrefix(connString, "postgres://") || strings.HasPrefix(connString, "postgresql://") {
		_, query, _ := strings.Cut(connString, "?")
		parameters, _ := url.ParseQuery(query) // it returns those that are valid
		for name, values := range parameters {
			settings[name] = values[len(values)-1]
		}
		return settings
	}
	for _, m := range keywordValue.FindAllStringSubmatch(connString, -1) {
		settings[m[1]] = escaped.ReplaceAllString(m[2]+m[3], "$1")
	}
	return settings
}
