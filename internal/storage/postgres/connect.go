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
	c, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, errors.New(
			"postgres.url is no URL of a PostgreSQL database: want postgres://USER:PASSWORD@HOST:PORT/DATABASE",
		)
	}
	conn := c.ConnConfig
	if conn.RuntimeParams["application_name"] == "" {
		conn.RuntimeParams["application_name"] = "drover"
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

// withConn calls do with a connection of its own.
func withConn(ctx context.Context, c *pgx.ConnConfig, do func(context.Context, *pgx.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(len(addresses(c)))*c.ConnectTimeout+startFor)
	defer cancel()
	c = c.Copy()
	c.DefaultQueryExecMode = pgx.QueryExecModeExec // works through a pooler too
	conn, err := pgx.ConnectConfig(ctx, c)
	if err == nil {
		defer conn.Close(ctx)
		err = do(ctx, conn)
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
