package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// schemaVersion is that of the tables. A new one adds its step to schema.
const schemaVersion = 1

// schema has the statements that lead from each version of the tables to the next one. docs/operations/postgres.md
// explains the tables.
var schema = [schemaVersion][]string{{
	`CREATE TABLE drover_shards (
		type     text   NOT NULL,
		shard    bigint NOT NULL,
		epoch    bigint NOT NULL,
		position bigint NOT NULL,
		PRIMARY KEY (type, shard)
	)`,
	`CREATE TABLE drover_rows (
		type   text   NOT NULL,
		shard  bigint NOT NULL,
		entity bytea  NOT NULL,
		key    bytea  NOT NULL,
		value  bytea  NOT NULL,
		PRIMARY KEY (type, shard, entity, key)
	)`,
}}

// migrate makes the tables, or brings them up to date. Only then does the role need the privilege to create: PostgreSQL
// checks it even for CREATE TABLE IF NOT EXISTS.
func migrate(ctx context.Context, c *pgx.Conn) error {
	var version int
	err := c.QueryRow(ctx, `SELECT version FROM drover_schema`).Scan(&version)
	if err == nil && version == schemaVersion {
		return nil
	}
	err = retry(ctx, func() error { return upgrade(ctx, c) })
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == insufficientPrivilege {
		return fmt.Errorf("%w: the role needs SELECT, INSERT, UPDATE and DELETE on the tables, or CREATE on the "+
			"schema if they do not exist yet", err)
	}
	return err
}

const insufficientPrivilege, undefinedTable = "42501", "42P01"

// upgrade runs the missing steps of schema. Nodes that start together take turns.
func upgrade(ctx context.Context, c *pgx.Conn) error {
	if _, err := c.Exec(ctx,
		`CREATE TABLE IF NOT EXISTS drover_schema (one boolean PRIMARY KEY, version bigint NOT NULL)`); err != nil {
		// Two nodes may make it at the same moment; then it is there.
		if e := (*pgconn.PgError)(nil); !errors.As(err, &e) || e.Code != "23505" && e.Code != "42P07" {
			return err
		}
	}
	return pgx.BeginFunc(ctx, c, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, `INSERT INTO drover_schema VALUES (true, 0) ON CONFLICT DO NOTHING`); err != nil {
			return err
		}
		var version int
		if err := tx.QueryRow(ctx,
			`SELECT version FROM drover_schema WHERE one FOR UPDATE`).Scan(&version); err != nil {
			return err
		}
		if version > schemaVersion {
			return fmt.Errorf("its tables have version %d, and this release knows version %d: start the newer release",
				version, schemaVersion)
		}
		for _, step := range schema[version:] {
			for _, statement := range step {
				if _, err := tx.Exec(ctx, statement); err != nil {
					return err
				}
			}
		}
		_, err := tx.Exec(ctx, `UPDATE drover_schema SET version = $1`, schemaVersion)
		return err
	})
}
