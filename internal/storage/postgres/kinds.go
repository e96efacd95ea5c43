package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// The table drover_kinds is not a step of the schema: earlier releases refuse a higher schema version, and they work
// without this table.

var _ journal.KindRecords = (*Store)(nil)

// RecordedKind implements journal.KindRecords.
func (s *Store) RecordedKind(ctx context.Context, t sharding.TypeName) (kind string, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	err = s.pool.QueryRow(ctx, `SELECT kind FROM drover_kinds WHERE type = $1`, string(t)).Scan(&kind)
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == undefinedTable || errors.Is(err, pgx.ErrNoRows) {
		return "", nil
	}
	return kind, plain(err)
}

// RecordKind implements journal.KindRecords.
func (s *Store) RecordKind(ctx context.Context, t sharding.TypeName, kind string) error {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	record := func(tx pgx.Tx) error {
		// Nodes that start together take turns, because CREATE TABLE IF NOT EXISTS is not atomic.
		var missing bool
		_, err := tx.Exec(ctx, `SELECT FROM drover_schema FOR UPDATE`)
		if err == nil {
			err = tx.QueryRow(ctx, `SELECT to_regclass('drover_kinds') IS NULL`).Scan(&missing)
		}
		if err == nil && missing { // only then does the role need the privilege to create
			_, err = tx.Exec(ctx,
				`CREATE TABLE IF NOT EXISTS drover_kinds (type text PRIMARY KEY, kind text NOT NULL)`)
		}
		if err != nil {
			return err
		}
		_, err = tx.Exec(ctx, `
			INSERT INTO drover_kinds VALUES ($1, $2) ON CONFLICT (type) DO UPDATE SET kind = excluded.kind`,
			string(t), kind)
		return err
	}
	return plain(retry(ctx, func() error { return pgx.BeginFunc(ctx, s.pool, record) }))
}

// HasRows implements journal.KindRecords.
func (s *Store) HasRows(ctx context.Context, t sharding.TypeName) (has bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	err = s.pool.QueryRow(ctx, `SELECT EXISTS (SELECT FROM drover_rows WHERE type = $1)`, string(t)).Scan(&has)
	return has, plain(err)
}
