package postgres

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// connectError is a failure to connect, on one line.
type connectError struct {
	role  string
	cause error // pgx joins the errors of its attempts
}

// plain shortens the error of a connection attempt, and drops its configuration, which has the password.
func plain(err error) error {
	if e, ok := errors.AsType[*pgconn.ConnectError](err); ok && e.Unwrap() != nil {
		return &connectError{role: e.Config.User, cause: e.Unwrap()}
	}
	return err
}

func (e *connectError) Unwrap() error { return e.cause }

// Error omits repeats, and a refusal of TLS after which pgx went on without it. pgx exports no type for an attempt:
// each is a line of the form "ADDRESS (HOST): CAUSE".
func (e *connectError) Error() string {
	attempts := strings.Split(e.cause.Error(), "\n")
	first, _, oneAddress := strings.Cut(attempts[0], "): ")
	var kept []string
	for i, attempt := range attempts {
		address, cause, _ := strings.Cut(attempt, "): ")
		oneAddress = oneAddress && address == first
		fellBack := cause == "tls error: server refused TLS connection" &&
			i+1 < len(attempts) && strings.HasPrefix(attempts[i+1], address)
		if !fellBack && !slices.ContainsFunc(kept, func(k string) bool { return strings.HasSuffix(k, attempt) }) {
			kept = append(kept, attempt)
		}
	}
	text := strings.Join(kept, "; ")
	if oneAddress {
		return strings.ReplaceAll(text, first+"): ", "")
	}
	return text
}

// Hint returns the next step after an error of Open or Adopt. It also goes by the text, because PgBouncer gives all
// its errors one code.
func Hint(err error) string {
	const invalidAuthorization, invalidPassword, invalidCatalogName = "28000", "28P01", "3D000"
	says := func(text string) bool { return strings.Contains(err.Error(), text) }
	connect, connecting := errors.AsType[*connectError](err)
	_, network := errors.AsType[net.Error](err)
	switch {
	case hasCode(err, insufficientPrivilege) && connecting:
		return fmt.Sprintf("grant CONNECT on the database to the role %q", connect.role)
	case hasCode(err, insufficientPrivilege):
		return "grant the privileges that docs/operations/postgres.md lists, or use the role that owns the tables"
	case !connecting:
	case says("pg_hba.conf"):
		return fmt.Sprintf("allow the role %q from this host in pg_hba.conf, and check sslmode in postgres.url",
			connect.role)
	case hasCode(err, invalidAuthorization, invalidPassword), says("authentication failed"), says("no such user"):
		return fmt.Sprintf("check the role %q and its password in postgres.url", connect.role)
	case hasCode(err, invalidCatalogName), says("no such database"), says(`database "`) && says("does not exist"):
		return "create the database, or correct its name in postgres.url"
	case says("server refused TLS"), says("tls: "):
		return "check sslmode and sslrootcert in postgres.url, and the server's TLS settings"
	case network:
		return "check that the database runs, and that this host can reach the host and port in postgres.url"
	}
	return "check that the database runs, and that postgres.url is right"
}
