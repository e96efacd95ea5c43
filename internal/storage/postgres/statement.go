package postgres

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/droverhq/drover/internal/storage/journal"
)

// deleteRows and byKey enclose a subquery, and delete the rows whose primary keys it returns. The subquery needs a
// LIMIT or OFFSET, so that the planner gets each key as a whole. If it knows the type and shard apart from the rest,
// and expects a small shard, it scans the shard for every key.
const (
	deleteRows = `DELETE FROM drover_rows d USING (SELECT type, shard, entity, key FROM `
	byKey      = `) g WHERE d.type = g.type AND d.shard = g.shard AND d.entity = g.entity AND d.key = g.key`
)

// The parts of a write. In every statement, $1 to $5 are the shards' moves, and the table "ours" has the shards that
// are still at the epoch and position that their owner believes in. Only their rows change.
const (
	moves = `unnest($1::text[], $2::bigint[], $3::bigint[], $4::bigint[], $5::bigint[])
		AS b (type, shard, epoch, source, target)`
	unmoved = `s.type = b.type AND s.shard = b.shard AND s.epoch = b.epoch AND s.position = b.source`

	moveAndUpsert = `
WITH ours AS (
	UPDATE drover_shards s SET position = b.target FROM ` + moves + `
	WHERE ` + unmoved + `
	RETURNING s.type, s.shard
), written AS (
	INSERT INTO drover_rows (type, shard, entity, key, value)
	SELECT r.type, r.shard, r.entity, r.key, r.value
	FROM unnest($6::text[], $7::bigint[], $8::bytea[], $9::bytea[], $10::bytea[]) AS r (type, shard, entity, key, value)
	JOIN ours o ON o.type = r.type AND o.shard = r.shard
	ON CONFLICT (type, shard, entity, key) DO UPDATE SET value = excluded.value
	RETURNING 1
)`
	// OFFSET 0 keeps the subquery from being merged: see deleteRows.
	deletable = ` AS r (type, shard, entity, key) JOIN ours USING (type, shard) OFFSET 0`

	selectMoved = `
SELECT type, shard FROM ours WHERE ` + withWarnings
)

const (
	// upsertStatement is a write that deletes nothing.
	upsertStatement = moveAndUpsert + selectMoved

	// combinedStatement is a write that also deletes rows. It changes drover_rows twice, which CockroachDB refuses.
	combinedStatement = moveAndUpsert + `, deleted AS (
	` + deleteRows + `unnest($11::text[], $12::bigint[], $13::bytea[], $14::bytea[])` + deletable + byKey + `
	RETURNING 1
)` + selectMoved

	// deleteStatement precedes upsertStatement where combinedStatement is refused. It locks each shard of which it
	// deletes rows, so upsertStatement moves that shard.
	deleteStatement = `
WITH ours AS (SELECT s.type, s.shard FROM drover_shards s, ` + moves + ` WHERE ` + unmoved + ` FOR UPDATE OF s)
` + deleteRows + `unnest($6::text[], $7::bigint[], $8::bytea[], $9::bytea[])` + deletable + byKey
)

// send writes m in one transaction and one round trip, and returns the shards whose logs have moved.
//
// It uses one statement wherever the database accepts that. The server runs the first of two statements before it has
// received the second, so a node that vanishes in between keeps its shards locked: see endStalled.
func (s *Store) send(m *many) (moved []journal.Place, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, m.timeout())
	defer cancel()
	err = s.recordVersion(ctx)
	if err != nil {
		return nil, err
	}
	moves, upserts, deletes := m.arguments()
	query := func(statement string, args []any) error {
		rows, _ := s.pool.Query(ctx, statement, args...) // rows has the error too
		moved, err = pgx.CollectRows(rows, pgx.RowToStructByPos[journal.Place])
		return err
	}
	err = s.confirmed(ctx, func() error {
		if deletes == nil {
			return query(upsertStatement, slices.Concat(moves, upserts))
		}
		if !s.deletesApart {
			err := query(combinedStatement, slices.Concat(moves, upserts, deletes))
			if !hasCode(err, featureNotSupported) {
				return err
			}
			s.deletesApart = true
			s.cfg.Logger.Info("writes that delete rows take two statements in this database", "reason", err)
		}
		var batch pgx.Batch // one implicit transaction
		batch.Queue(deleteStatement, slices.Concat(moves, deletes)...)
		batch.Queue(upsertStatement, slices.Concat(moves, upserts)...).Query(func(rows pgx.Rows) (err error) {
			moved, err = pgx.CollectRows(rows, pgx.RowToStructByPos[journal.Place])
			return err
		})
		return s.pool.SendBatch(ctx, &batch).Close() // also reads the outcome of the commit
	})
	return moved, err
}

// arguments returns the columns of m as arrays. deletes is nil if m deletes nothing.
func (m *many) arguments() (moves, upserts, deletes []any) {
	var types, goneTypes []string
	var shards, epochs, from, to, goneShards []int64
	var goneEntities, goneKeys [][]byte
	rowTypes, rowShards := []string{}, []int64{} // nil would be NULL
	entities, keys, values := [][]byte{}, [][]byte{}, [][]byte{}
	for p, move := range m.shards { // unordered: it is one transaction
		types, shards = append(types, string(p.Type)), append(shards, int64(p.Shard))
		epochs = append(epochs, int64(move.tail.Epoch))
		from, to = append(from, int64(move.from)), append(to, int64(move.to))
	}
	for k, value := range m.rows { // unordered: likewise
		if value == nil {
			goneTypes, goneShards = append(goneTypes, string(k.place.Type)), append(goneShards, int64(k.place.Shard))
			goneEntities, goneKeys = append(goneEntities, []byte(k.entity)), append(goneKeys, []byte(k.key))
			continue
		}
		rowTypes, rowShards = append(rowTypes, string(k.place.Type)), append(rowShards, int64(k.place.Shard))
		entities, keys, values = append(entities, []byte(k.entity)), append(keys, []byte(k.key)), append(values, value)
	}
	if goneTypes != nil {
		deletes = []any{goneTypes, goneShards, goneEntities, goneKeys}
	}
	return []any{types, shards, epochs, from, to}, []any{rowTypes, rowShards, entities, keys, values}, deletes
}
