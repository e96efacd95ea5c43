package postgres

import (
	"context"
	"errors"
	"net"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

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
	if !mayBePlain || os.Getenv("PGSSLMODE") != "" || namesSSLMode(connString) {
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

// keywordValue matches one setting of a connection string that is not a URL.
var keywordValue = regexp.MustCompile(`(\w+)\s*=\s*(?:'(?:\\.|[^'\\])*'|(?:\\.|[^\s\\])*)`)

func namesSSLMode(connString string) bool {
	if strings.HasPrefix(connString, "postgres://") || strings.HasPrefix(connString, "postgresql://") {
		_, query, _ := strings.Cut(connString, "?")
		parameters, _ := url.ParseQuery(query) // it returns those that are valid
		return parameters.Get("sslmode") != ""
	}
	return slices.ContainsFunc(keywordValue.FindAllStringSubmatch(connString, -1),
		func(m []string) bool { return m[1] == "sslmode" })
}
