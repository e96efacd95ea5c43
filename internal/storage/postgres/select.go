package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
)

// Select implements journal.Log. The server applies the limit on bytes, for which it need not read large values.
func (l *shardLog) Select(ctx context.Context, entity string, q journal.Query) ([]journal.Row, error) {
	if err := l.AwaitAvailable(ctx, 0); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	const rows = `SELECT key, value FROM drover_rows WHERE type = $1 AND shard = $2 AND entity = $3 AND `
	args := []any{string(l.Place.Type), int64(l.Place.Shard), []byte(entity), int64(q.Limit), int64(q.Bytes)}
	selected, order := rows+`key >= $6 AND key < $7`, ` ORDER BY key`
	if len(q.Keys) > 0 {
		// With key = ANY, the planner may expect an entity to have few rows, and scan all of them.
		selected = `SELECT r.* FROM unnest($6::bytea[]) AS k (wanted), LATERAL (` + rows + `key = wanted LIMIT 1) r`
		args = append(args, q.Keys)
	} else {
		args = append(args, q.From, q.To)
	}
	if q.Reverse {
		order += ` DESC`
	}
	row := func(c pgx.CollectableRow) (journal.Row, error) {
		out := journal.Row{Entity: entity}
		err := c.Scan(&out.Key, &out.Value)
		return out, err
	}
	sql := `
		SELECT key, value FROM (
			SELECT key, value, sum(octet_length(value)) OVER (` + order + `) - octet_length(value) AS earlier
			FROM (` + selected + order + ` LIMIT $4) selected
		) sized WHERE earlier < $5` + order
	var found []journal.Row
	err := retry(ctx, func() error {
		var batch pgx.Batch   // one transaction
		if len(q.Keys) == 0 { // a planner that expects few rows would read and sort the whole range
			batch.Queue(noSort)
		}
		batch.Queue(sql, args...).Query(func(rows pgx.Rows) (err error) {
			found, err = pgx.CollectRows(rows, row)
			return err
		})
		return l.store.pool.SendBatch(ctx, &batch).Close()
	})
	if err != nil {
		return nil, l.store.unread(err)
	}
	l.use.Read(replication.Size(found))
	return found, nil
}
