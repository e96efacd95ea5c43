package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// The table drover_kinds is not a step of the schema: earlier releases refuse a higher schema version, and they work
// without this table.

var _ journal.KindRecords = (*Store)(nil)

// RecordedKind implements journal.KindRecords.
func (s *Store) RecordedKind(ctx context.Context, t sharding.TypeName) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	return recordedKind(ctx, s.pool, t)
}

func recordedKind(ctx context.Context, q querier, t sharding.TypeName) (kind string, err error) {
	err = retry(ctx, func() error {
		return q.QueryRow(ctx, `SELECT kind FROM drover_kinds WHERE type = $1`, string(t)).Scan(&kind)
	})
	if hasCode(err, undefinedTable) || errors.Is(err, pgx.ErrNoRows) {
		return "", nil
	}
	return kind, plain(err)
}

// RecordKind implements journal.KindRecords.
func (s *Store) RecordKind(ctx context.Context, t sharding.TypeName, kind string) error {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	record := func() error {
		_, err := s.pool.Exec(ctx, `
			INSERT INTO drover_kinds VALUES ($1, $2) ON CONFLICT (type) DO UPDATE SET kind = excluded.kind`,
			string(t), kind)
		return err
	}
	err := retry(ctx, record)
	if hasCode(err, undefinedTable) { // only then does the role need the privilege to create
		err = create(ctx, s.pool, `CREATE TABLE IF NOT EXISTS drover_kinds (type text PRIMARY KEY, kind text NOT NULL)`)
		if err == nil {
			err = retry(ctx, record)
		}
	}
	return plain(err)
}

// HasRows implements journal.KindRecords.
func (s *Store) HasRows(ctx context.Context, t sharding.TypeName) (has bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	err = retry(ctx, func() error {
		return s.pool.QueryRow(ctx, `SELECT EXISTS (SELECT 1 FROM drover_rows WHERE type = $1)`, string(t)).Scan(&has)
	})
	return has, plain(err)
}
