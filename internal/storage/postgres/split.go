package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

// splitVersion is recorded when the first shard is split. The tables are the same, but an older release would misread
// the rows.
const splitVersion = 2

const raiseVersion = `UPDATE drover_schema SET version = $1 WHERE version < $1`

var _ journal.Shared = (*Store)(nil)

// AllowSplits implements journal.Shared.
func (s *Store) AllowSplits(ctx context.Context) error { return s.requireVersion(ctx, splitVersion) }

// projectionVersion is recorded with the first index or feed, which an older release would not maintain.
const projectionVersion = 4

// AllowProjections keeps releases that do not know of indexes and feeds from using the store.
func (s *Store) AllowProjections(ctx context.Context) error {
	return s.requireVersion(ctx, projectionVersion)
}

func (s *Store) requireVersion(ctx context.Context, version int) error {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	return plain(retry(ctx, func() error {
		_, err := s.pool.Exec(ctx, raiseVersion, version)
		return err
	}))
}

// OwnRow implements journal.Shared.
func (s *Store) OwnRow(ctx context.Context, p journal.Place, key []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	values, err := collect(ctx, s.pool, pgx.RowTo[[]byte],
		`SELECT value FROM drover_rows WHERE type = $1 AND shard = $2 AND entity = '' AND key = $3`,
		string(p.Type), int64(p.Shard), key)
	if len(values) == 0 {
		return nil, plain(err)
	}
	return values[0], plain(err)
}

// readSplits returns the layout that the marker of a type's last child shows, or nil if the type has no child.
func readSplits(ctx context.Context, q querier, t sharding.TypeName, separator string) (*layout.Layout, error) {
	row := func(r pgx.CollectableRow) (*layout.Layout, error) {
		var shard int64
		marker := journal.Row{Key: []byte(split.MarkerKey)}
		err := r.Scan(&shard, &marker.Value)
		initial := split.FindMarker(marker).Initial
		if err != nil || initial == 0 || shard < int64(initial) || shard >= sharding.MaxShards {
			return nil, err
		}
		return layout.NewLayout(initial, layout.CountWith(initial, sharding.ShardID(shard)), separator, nil), nil
	}
	found, err := collect(ctx, q, row, `
		SELECT s.shard, r.value FROM drover_shards s, LATERAL (
			SELECT value FROM drover_rows WHERE type = $1 AND shard = s.shard AND entity = '' AND key = $2 LIMIT 1
		) r WHERE s.type = $1 ORDER BY s.shard DESC LIMIT 1`, string(t), []byte(split.MarkerKey))
	if len(found) == 0 {
		return nil, err
	}
	return found[0], err
}
