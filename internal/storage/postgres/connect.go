package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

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
	conn.ConnectTimeout = cmp.Or(conn.ConnectTimeout, answerIn)
	return c, nil
}

// describe names a database in messages.
func describe(c *pgx.ConnConfig) string {
	return fmt.Sprintf("the database %q at %s:%d", c.Database, c.Host, c.Port)
}

// withTables calls do with a connection of its own, once the tables are up to date.
func withTables(ctx context.Context, c *pgx.ConnConfig, do func(context.Context, *pgx.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, startFor)
	defer cancel()
	c = c.Copy()
	c.DefaultQueryExecMode = pgx.QueryExecModeExec // works through a pooler too
	conn, err := pgx.ConnectConfig(ctx, c)
	if err == nil {
		defer conn.Close(ctx)
		if err = migrate(ctx, conn); err == nil {
			err = do(ctx, conn)
		}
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
