package postgres

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// applyLibpq handles the connection parameters that libpq knows and pgx does not. pgx would send them to the server as
// settings, and the server would refuse the connection.
func applyLibpq(c *pgconn.Config) error {
	for _, name := range []string{"sslcompression", "gsslib", "gssdelegation", "load_balance_hosts", "sslkeylogfile"} {
		take(c, name) // obsolete, for debugging, or irrelevant without GSSAPI and with one writable host
	}
	for _, name := range []string{"sslcrl", "sslcrldir", "requirepeer"} { // to ignore one would skip a security check
		if take(c, name) != "" {
			return fmt.Errorf("%s is not supported: remove it", name)
		}
	}
	for name := range c.RuntimeParams {
		if strings.HasPrefix(name, "oauth_") {
			return errors.New("the oauth_ parameters are not supported: use a password or a client certificate")
		}
	}
	if !slices.Contains([]string{"", "disable", "prefer"}, take(c, "gssencmode")) {
		return errors.New("gssencmode must be disable or prefer: encrypt with sslmode=verify-full instead")
	}
	if take(c, "requiressl") == "1" {
		return errors.New("requiressl is not supported: use sslmode=require")
	}
	if c.RuntimeParams["client_encoding"] == "auto" {
		c.RuntimeParams["client_encoding"] = "UTF8"
	}
	c.RuntimeParams["application_name"] = cmp.Or(take(c, "application_name"), take(c, "fallback_application_name"),
		"drover")
	return cmp.Or(applyKeepalives(c), applyTLSVersions(c), applyHostAddresses(c))
}

// take removes a parameter from those for the server, and returns its value.
func take(c *pgconn.Config, name string) string {
	defer delete(c.RuntimeParams, name)
	return c.RuntimeParams[name]
}

func applyKeepalives(c *pgconn.Config) (err error) {
	number := func(name, unset string) int {
		n, invalid := strconv.ParseUint(cmp.Or(take(c, name), unset), 10, 31)
		if invalid != nil {
			err = fmt.Errorf("%s must be a whole number", name)
		}
		return int(n)
	}
	dialer := net.Dialer{Timeout: c.ConnectTimeout, KeepAlive: -1, KeepAliveConfig: net.KeepAliveConfig{
		Enable:   number("keepalives", "1") != 0,
		Idle:     time.Duration(number("keepalives_idle", "0")) * time.Second,
		Interval: time.Duration(number("keepalives_interval", "0")) * time.Second,
		Count:    number("keepalives_count", "0"),
	}}
	c.DialFunc = dialer.DialContext
	return err
}

// targets lists what pgx tries in turn: each host with TLS, without it, or both.
func targets(c *pgconn.Config) []*pgconn.FallbackConfig {
	return append([]*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}}, c.Fallbacks...)
}

func applyTLSVersions(c *pgconn.Config) error {
	versions := map[string]uint16{
		"": 0, "tlsv1": tls.VersionTLS10, "tlsv1.1": tls.VersionTLS11, "tlsv1.2": tls.VersionTLS12,
		"tlsv1.3": tls.VersionTLS13,
	}
	least, knowsLeast := versions[strings.ToLower(take(c, "ssl_min_protocol_version"))]
	most, knowsMost := versions[strings.ToLower(take(c, "ssl_max_protocol_version"))]
	if !knowsLeast || !knowsMost {
		return errors.New("ssl_min_protocol_version and ssl_max_protocol_version take a version such as TLSv1.3")
	}
	for _, t := range targets(c) {
		if t.TLSConfig != nil {
			t.TLSConfig.MinVersion, t.TLSConfig.MaxVersion = least, most
		}
	}
	return nil
}

// hostFromAddress gives a URL that has a hostaddr and no host that address as its host, as libpq does. pgx would use
// a Unix socket.
func hostFromAddress(raw string) string {
	u, err := url.Parse(raw)
	if err != nil || u.Hostname() != "" || u.Query().Has("host") || os.Getenv("PGHOST") != "" ||
		u.Query().Get("hostaddr") == "" {
		return raw
	}
	return raw + "&host=" + url.QueryEscape(u.Query().Get("hostaddr"))
}

// applyHostAddresses replaces the lookup of each host with its entry in hostaddr. TLS still verifies the name.
func applyHostAddresses(c *pgconn.Config) error {
	list := take(c, "hostaddr")
	if list == "" {
		return nil
	}
	addresses := strings.Split(list, ",")
	hosts := slices.CompactFunc(targets(c), func(a, b *pgconn.FallbackConfig) bool {
		return a.Host == b.Host && a.Port == b.Port
	})
	byHost := map[string][]string{}
	for i, t := range hosts {
		if len(addresses) != len(hosts) || net.ParseIP(addresses[i]) == nil || strings.HasPrefix(t.Host, "/") {
			return errors.New("hostaddr needs one IP address for each host name: or give the address as the host")
		}
		byHost[t.Host] = append(byHost[t.Host], addresses[i])
	}
	c.LookupFunc = func(_ context.Context, host string) ([]string, error) { return byHost[host], nil }
	return nil
}
