package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// listEntities is a loose index scan: each step of the recursion is one descent of the primary key. From a match it
// goes to the next id, from an id below the prefix ($4) to that, and from one above to the next shard. The first row
// only says where to begin.
const listEntities = `
	WITH RECURSIVE walk (shard, entity, matches, n, next_shard, next_entity) AS (
		SELECT 0::bigint, ''::bytea, false, 0::bigint, $2::bigint, $5::bytea
		UNION ALL
		SELECT r.shard, r.entity, m.matches, w.n + m.matches::int,
			CASE WHEN m.matches OR r.entity < $6::bytea THEN r.shard ELSE r.shard + 1 END,
			CASE WHEN m.matches THEN r.entity || $10::bytea ELSE $6::bytea END
		FROM walk w,
			LATERAL (
				SELECT shard, entity FROM drover_rows
				WHERE type = $1 AND (shard, entity) >= (w.next_shard, w.next_entity)
				ORDER BY shard, entity LIMIT 1
			) r,
			LATERAL (SELECT r.entity <> '' AND substr(r.entity, 1, length($4::bytea)) = $4::bytea AS matches) m
		WHERE w.n < $7 AND r.shard <= $3
	)
	SELECT shard, entity,
		(SELECT true FROM drover_rows r WHERE type = $1 AND r.shard = w.shard AND r.entity = w.entity AND key = $8),
		(SELECT value FROM drover_rows r WHERE type = $1 AND r.shard = w.shard AND r.entity = w.entity AND key = $9)
	FROM walk w WHERE matches ORDER BY n`

// List implements journal.Store. It sees all committed records, whichever node owns their shards.
func (s *Store) List(ctx context.Context, q journal.Listing) ([]journal.Listed, error) {
	if err := s.claim(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	found, err := list(ctx, s.scans, q)
	if err != nil {
		return nil, s.unread(err)
	}
	return found, nil
}

func list(ctx context.Context, db querier, q journal.Listing) ([]journal.Listed, error) {
	row := func(r pgx.CollectableRow) (e journal.Listed, err error) {
		var shard int64
		var id []byte
		var probed *bool
		err = r.Scan(&shard, &id, &probed, &e.Fetched)
		e.Shard, e.ID, e.Probed = sharding.ShardID(shard), string(id), probed != nil
		return e, err
	}
	return collect(ctx, db, row, listEntities, string(q.Type), int64(q.First), int64(q.Last),
		[]byte(q.Prefix), []byte(q.From(q.First)), []byte(q.From(q.First+1)), int64(q.Limit), q.Probe, q.Fetch,
		[]byte{0})
}

// Types returns the types that have rows, sorted.
func (s *Store) Types(ctx context.Context) ([]sharding.TypeName, error) {
	names, err := typeNames(ctx, s.pool)
	return names, plain(err)
}

// typeNames takes one descent of the primary key for each type.
func typeNames(ctx context.Context, q querier) (names []sharding.TypeName, err error) {
	for after := ""; ; {
		next, err := collect(ctx, q, pgx.RowTo[string],
			`SELECT type FROM drover_rows WHERE type > $1 ORDER BY type LIMIT 1`, after)
		if err != nil || len(next) == 0 {
			return names, err
		}
		after = next[0]
		names = append(names, sharding.TypeName(after))
	}
}
