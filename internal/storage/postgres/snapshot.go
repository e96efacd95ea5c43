package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/droverhq/drover/internal/storage/journal"
)

// snapshot implements journal.Snapshot with a read-only transaction, which also works through a connection pooler.
type snapshot struct {
	store *Store
	conn  *pgxpool.Conn
	tx    pgx.Tx // nil before Pin
}

// NewSnapshot implements journal.Snapshotter.
func (s *Store) NewSnapshot(ctx context.Context) (journal.Snapshot, error) {
	conn, err := s.scans.Acquire(ctx)
	if err != nil {
		return nil, s.unread(err)
	}
	return &snapshot{store: s, conn: conn}, nil
}

// pin takes the snapshot, which the first query does and not BEGIN. It reads every shard's row, because a distributed
// engine may move a transaction to a later time while nothing that it has read has changed.
const pin = noTimeouts + `; ` + noSort + `; SELECT max(position) FROM drover_shards`

// noSort makes Scan follow the primary key. A sort would copy a whole shard into temporary files before the first row.
// Not every engine has the setting.
const noSort = `SELECT set_config('enable_sort', 'off', true) WHERE current_setting('enable_sort', true) = 'on'`

func (s *snapshot) Pin(ctx context.Context) error {
	return plain(retry(ctx, func() error {
		tx, err := s.conn.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly})
		if err != nil {
			return err
		}
		if _, err := tx.Exec(ctx, pin); err != nil {
			_ = tx.Rollback(ctx) // if it fails, pgx closes the connection
			return err
		}
		s.tx = tx
		return nil
	}))
}

func (s *snapshot) Scan(ctx context.Context, p journal.Place, at journal.Position, each func(journal.Row) error) error {
	var has int64
	err := s.tx.QueryRow(ctx, `SELECT position FROM drover_shards WHERE type = $1 AND shard = $2`,
		string(p.Type), int64(p.Shard)).Scan(&has)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) { // a shard that has never been opened has no records
		return plain(err)
	}
	if journal.Position(has) < at {
		return fmt.Errorf("the database has %d records of %s instead of %d: it has failed over, or was restored",
			has, p, at)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	rows, err := s.tx.Query(ctx, `SELECT entity, key, value FROM drover_rows WHERE type = $1 AND shard = $2
		ORDER BY entity, key`, string(p.Type), int64(p.Shard))
	if err != nil {
		return plain(err)
	}
	defer rows.Close()
	for rows.Next() {
		var entity, key, value []byte
		if err = rows.Scan(&entity, &key, &value); err == nil {
			err = each(journal.Row{Entity: string(entity), Key: key, Value: value})
		}
		if err != nil {
			cancel() // or Close would read all the rest
			return err
		}
	}
	return plain(rows.Err())
}

func (s *snapshot) Close() {
	if s.tx != nil {
		ctx, cancel := context.WithTimeout(s.store.ctx, aliveIn)
		defer cancel()
		_ = s.tx.Rollback(ctx) // if it fails, the pool discards the connection
	}
	s.conn.Release()
}
