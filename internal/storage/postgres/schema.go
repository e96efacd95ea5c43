package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding/protocol"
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

// newestVersion is the highest schema version that this release reads. It is recorded with the first write under
// cluster version 11, whose formats are spread over many kinds of rows, some of which only their values tell apart.
const newestVersion = 5

// versionFor returns the schema version that keeps older releases from reading m, or 0 if they may. Such a release
// would start, fail a row's entity, and export its state without the deltas. Before cluster version 10, such keys
// belong to a program's own sharding.Keeper, and a rollback must stay possible.
func (s *Store) versionFor(m *many) int32 {
	if s.cfg.ClusterVersion == nil {
		return 0
	}
	switch active := s.cfg.ClusterVersion(); {
	case active >= protocol.VersionOfReasons:
		return newestVersion
	case active < protocol.VersionOfRecovery || s.raisedVersion.Load() >= projectionVersion:
		return 0
	}
	for k, value := range m.rows { // unordered: any one suffices
		if k.entity != "" && value != nil && keeper.NeedsVersion10([]byte(k.key)) {
			return projectionVersion
		}
	}
	return 0
}

// raiseVersionFor records the version that m needs, before m is written.
func (s *Store) raiseVersionFor(ctx context.Context, m *many) error {
	version := s.versionFor(m)
	if version <= s.raisedVersion.Load() {
		return nil
	}
	// A synchronous replica that confirms the following write has this commit too.
	err := retry(ctx, func() error {
		_, err := s.pool.Exec(ctx, raiseVersion, version)
		return err
	})
	if hasCode(err, insufficientPrivilege) { // writes have never needed this privilege
		s.cfg.Logger.Warn("cannot raise the schema version, so older releases will not refuse these tables",
			"reason", err, "hint", "grant UPDATE on drover_schema, and restart the node")
		err = nil
	}
	if err == nil {
		s.raisedVersion.Store(version)
	}
	return err
}
