package postgres

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/droverhq/drover/internal/storage/journal"
)

// scanPool makes the pool for scans, which connects when it is first used. A scan keeps its connection for as long as
// its reader takes, and the writer must not wait for that.
func scanPool(ctx context.Context, c *pgxpool.Config) (*pgxpool.Pool, error) {
	c = c.Copy()
	c.MinConns, c.MinIdleConns, c.MaxConns, c.MaxConnIdleTime = 0, 0, 16, time.Minute
	return pgxpool.NewWithConfig(ctx, c)
}

// noTimeouts begins a transaction whose reader sets the pace. pg_dump turns off the same timeouts.
const noTimeouts = `SET LOCAL statement_timeout = 0; SET LOCAL idle_in_transaction_session_timeout = 0`

// Scan implements journal.Log. One statement sees one snapshot, and its rows are read as they come.
func (l *shardLog) Scan(ctx context.Context, after journal.Position, each func(journal.Row) error) error {
	if err := l.Await(ctx, after); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tx, err := l.store.scans.Begin(ctx)
	if err != nil {
		return l.store.unread(err)
	}
	defer func() { _ = tx.Rollback(ctx) }() // if it fails, the pool discards the connection
	if _, err := tx.Exec(ctx, noTimeouts); err != nil {
		return l.store.unread(err)
	}
	rows, err := tx.Query(ctx, `SELECT entity, key, value FROM drover_rows WHERE type = $1 AND shard = $2`,
		string(l.Place.Type), int64(l.Place.Shard))
	if err != nil {
		return l.store.unread(err)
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
	if err := rows.Err(); err != nil {
		return l.store.unread(err)
	}
	return nil
}
