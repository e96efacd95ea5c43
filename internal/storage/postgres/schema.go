package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// schemaVersion is that of the tables. A new one adds its step to schema.
const schemaVersion = 1

// schema has the statements that lead from each version of the tables to the next one. docs/operations/postgres.md
// explains the tables. Each statement commits alone, so it must be safe to repeat.
var schema = [schemaVersion][]string{{
	`CREATE TABLE IF NOT EXISTS drover_schema (one boolean PRIMARY KEY, version bigint NOT NULL)`,
	`CREATE TABLE IF NOT EXISTS drover_shards (
		type     text   NOT NULL,
		shard    bigint NOT NULL,
		epoch    bigint NOT NULL,
		position bigint NOT NULL,
		PRIMARY KEY (type, shard)
	)`,
	`CREATE TABLE IF NOT EXISTS drover_rows (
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
	err := retry(ctx, func() error { return c.QueryRow(ctx, `SELECT version FROM drover_schema`).Scan(&version) })
	switch {
	case version > newestVersion:
		return fmt.Errorf("its tables have version %d, and this release knows version %d: start the newer release",
			version, newestVersion)
	case err == nil && version < schemaVersion, errors.Is(err, pgx.ErrNoRows), hasCode(err, undefinedTable):
		err = upgrade(ctx, c, version)
	}
	if hasCode(err, insufficientPrivilege) {
		return fmt.Errorf("%w: the role needs SELECT, INSERT, UPDATE and DELETE on the tables, or CREATE on the "+
			"schema if they do not exist yet", err)
	}
	return err
}

// upgrade runs the steps of schema after a version, and then records the new one. It uses no transaction, because
// distributed engines do not roll back schema changes.
func upgrade(ctx context.Context, c *pgx.Conn, version int) error {
	for _, statement := range slices.Concat(schema[version:]...) {
		if err := create(ctx, c, statement); err != nil {
			return err
		}
	}
	return retry(ctx, func() error {
		_, err := c.Exec(ctx, `
			INSERT INTO drover_schema AS s (one, version) VALUES (true, $1)
			ON CONFLICT (one) DO UPDATE SET version = excluded.version WHERE s.version < excluded.version`,
			schemaVersion)
		return err
	})
}

// executor is a connection or a pool.
type executor interface {
	Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error)
}

// create runs CREATE TABLE IF NOT EXISTS. That fails if another session creates the table at the same time, and then
// succeeds when it is repeated.
func create(ctx context.Context, e executor, statement string) error {
	run := func() error {
		_, err := e.Exec(ctx, statement)
		return err
	}
	err := retry(ctx, run)
	if hasCode(err, uniqueViolation, duplicateTable, duplicateObject) {
		return retry(ctx, run)
	}
	return err
}

// newestVersion is the highest schema version that this release reads. It is recorded with the first write, so that
// a release that would misread the rows refuses the tables.
const newestVersion = 5

// recordVersion records newestVersion before a write.
func (s *Store) recordVersion(ctx context.Context) error {
	if s.versionRecorded.Load() {
		return nil
	}
	// A synchronous replica that confirms the following write has this commit too.
	err := retry(ctx, func() error {
		_, err := s.pool.Exec(ctx, raiseVersion, newestVersion)
		return err
	})
	if hasCode(err, insufficientPrivilege) { // writes have never needed this privilege
		s.cfg.Logger.Warn("cannot raise the schema version, so older releases will not refuse these tables",
			"reason", err, "hint", "grant UPDATE on drover_schema, and restart the node")
		err = nil
	}
	if err == nil {
		s.versionRecorded.Store(true)
	}
	return err
}
