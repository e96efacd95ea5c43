package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// nextHostAfter is how long each of several hosts may take to accept a connection, unless the URL has connect_timeout.
// It is below slowAfter, so that one host that hangs is no outage.
const nextHostAfter = 2 * time.Second

// parseURL returns the configuration of a URL, with Drover's defaults.
func parseURL(url string) (*pgxpool.Config, error) {
	c, err := pgxpool.ParseConfig(hostFromAddress(url))
	if cause := tlsCause(err); cause != nil {
		return nil, fmt.Errorf("the TLS options of postgres.url cannot be used: %w", cause)
	}
	if err != nil || splitsPassword(url) {
		return nil, errors.New("postgres.url is not a PostgreSQL URL: want " +
			"postgres://USER:PASSWORD@HOST:PORT/DATABASE, and percent-encode @, / and % in these parts")
	}
	conn := c.ConnConfig
	hasHostAddr := conn.RuntimeParams["hostaddr"] != ""
	if err := applyLibpq(&conn.Config); err != nil {
		return nil, fmt.Errorf("postgres.url: %w", err)
	}
	if err := requireSSLMode(url, &conn.Config, hasHostAddr); err != nil {
		return nil, fmt.Errorf("postgres.url: %w", err)
	}
	c.PingTimeout = cmp.Or(c.PingTimeout, aliveIn)
	if conn.ValidateConnect == nil { // a replica takes no writes, and would load entities with old state
		conn.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	}
	if len(addresses(conn)) > 1 {
		conn.ConnectTimeout = cmp.Or(conn.ConnectTimeout, nextHostAfter)
	}
	conn.ConnectTimeout = cmp.Or(conn.ConnectTimeout, answerIn)
	return c, nil
}

// tlsCause returns what is wrong with the TLS options, if that is why pgx refused a URL. Other causes may quote the
// password.
func tlsCause(err error) error {
	e, ok := errors.AsType[*pgconn.ParseConfigError](err)
	if !ok {
		return nil
	}
	withoutURL := *e
	withoutURL.ConnString = ""
	if !strings.HasPrefix(withoutURL.Error(), "cannot parse ``: failed to configure TLS") {
		return nil
	}
	return e.Unwrap()
}

// splitsPassword reports whether a URL has an @ in its host or database. An @ or / in the password leads to that, and
// the rest of the password would go to the resolver and into messages.
func splitsPassword(url string) bool {
	scheme, rest, _ := strings.Cut(url, "://")
	if scheme != "postgres" && scheme != "postgresql" {
		return false
	}
	if i := strings.IndexAny(rest, "@/"); i >= 0 {
		rest = rest[i+1:]
	}
	rest, _, _ = strings.Cut(rest, "?")
	return strings.Contains(rest, "@")
}

// reloadCredentials returns a hook that gives each new connection the present contents of sslrootcert and passfile,
// which pgx reads only when it parses the URL. While that fails, the last good ones stay in use.
func reloadCredentials(url string, first *pgx.ConnConfig) func(context.Context, *pgx.ConnConfig) error {
	var good atomic.Pointer[pgconn.Config]
	good.Store(first.Config.Copy())
	return func(_ context.Context, c *pgx.ConnConfig) error {
		if parsed, err := parseURL(url); err == nil {
			now := &parsed.ConnConfig.Config
			now.Password = cmp.Or(now.Password, good.Load().Password) // pgx ignores a missing password file
			now.OnNotice = c.OnNotice
			good.Store(now)
		}
		c.Config = *good.Load().Copy() // as a whole: the client certificate is in a private field
		return nil
	}
}

// addresses lists the hosts of a configuration. pgx has two entries for a host that it tries with and without TLS.
func addresses(c *pgx.ConnConfig) []string {
	all := []string{net.JoinHostPort(c.Host, strconv.Itoa(int(c.Port)))}
	for _, f := range c.Fallbacks {
		all = append(all, net.JoinHostPort(f.Host, strconv.Itoa(int(f.Port))))
	}
	return slices.Compact(all)
}

// describe names a database in messages.
func describe(c *pgx.ConnConfig) string {
	return fmt.Sprintf("the database %q at %s", c.Database, strings.Join(addresses(c), ","))
}

// connect opens a connection outside the pools.
func connect(ctx context.Context, c *pgx.ConnConfig) (*pgx.Conn, error) {
	c = c.Copy()
	// This mode works through a pooler too, and its results are binary, so they do not depend on bytea_output.
	c.DefaultQueryExecMode, c.DescriptionCacheCapacity = pgx.QueryExecModeCacheDescribe, 16
	return pgx.ConnectConfig(ctx, c)
}

// withConn calls do with a connection of its own.
func withConn(ctx context.Context, c *pgx.ConnConfig, do func(context.Context, *pgx.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(len(addresses(c)))*c.ConnectTimeout+startFor)
	defer cancel()
	conn, err := connect(ctx, c)
	if err == nil {
		defer conn.Close(ctx)
		err = do(ctx, conn)
	}
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && strings.HasPrefix(e.Message, "unsupported startup param") {
		return fmt.Errorf("%s: %w: the pooler does not pass it on; remove it from postgres.url, and use "+
			"ALTER ROLE ... SET instead", describe(c), e)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", describe(c), plain(err))
	}
	return nil
}

// isPooled reports whether a connection may lead to another session in each transaction, so that it cannot use named
// prepared statements. A pooler announces a process ID of its own, because it has to route cancel requests.
func isPooled(ctx context.Context, conn *pgx.Conn) bool {
	var pid int64
	err := conn.QueryRow(ctx, `SELECT pg_backend_pid()`).Scan(&pid)
	return err != nil || pid != int64(conn.PgConn().PID())
}
