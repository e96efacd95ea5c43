//go:build unix

package postgres

import (
	"errors"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
)

func testConnectErrors(t *testing.T, server *pgtest.Server) {
	server.SQL(`CREATE ROLE guest LOGIN`)
	database := fresh(t, server)
	for hint, change := range map[string]func(*url.URL){
		`the role "nobody" and its password`: func(u *url.URL) { u.User = url.UserPassword("nobody", "secret") },
		"create the database":                func(u *url.URL) { u.Path = "/absent" },
		"grant the privileges":               func(u *url.URL) { u.User = url.User("guest") },
		"check sslmode":                      func(u *url.URL) { u.RawQuery = "sslmode=require" },
		"can reach the host":                 func(u *url.URL) { u.Host, u.RawQuery = "", "host="+t.TempDir() },
	} {
		u, err := url.Parse(database)
		require.NoError(t, err)
		u.RawQuery = "sslmode=prefer"
		change(u)
		_, err = Open(t.Context(), Config{URL: u.String()})
		require.Error(t, err, hint)
		assert.Contains(t, Hint(err), hint, err)
		assert.NotRegexp(t, "\n|secret", err.Error())
		assert.Equal(t, hint == "check sslmode", strings.Contains(err.Error(), "TLS"), err)
	}
}

func TestConnectErrorText(t *testing.T) {
	const a, b, noTLS = "[::1]:1 (a): ", "[::1]:2 (b): ", "tls error: server refused TLS connection\n"
	const denied = "failed SASL auth: FATAL: SASL authentication failed (SQLSTATE 08P01)"
	for attempts, want := range map[string]string{
		a + noTLS + a + denied:                                 denied,
		a + "down\n" + a + "down":                              "down",
		a + "down\n" + a + "down\n" + b + noTLS + b + denied:   a + "down; " + b + denied,
		"hostname resolving error: no such host\nno such host": "hostname resolving error: no such host",
	} {
		assert.EqualError(t, &connectError{cause: errors.New(attempts)}, want)
	}
	assert.Contains(t, Hint(&connectError{role: "app", cause: errors.New(a + denied)}), `"app" and its password`)
}
