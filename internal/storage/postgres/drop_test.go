//go:build unix

package postgres

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/sharding"
)

func testPurge(t *testing.T, url string) {
	s, ctx := open(t, url), t.Context()
	defer s.Close()
	query := func(sql string) (n int) {
		require.NoError(t, s.pool.QueryRow(ctx, sql).Scan(&n))
		return n
	}
	const carts = `SELECT count(*) FROM drover_rows WHERE type = 'cart'`
	ours, d := Cluster{ID: testCluster}, protocol.Drop{Type: "cart", Fence: 5, Database: s.ID()}
	require.NoError(t, Purge(ctx, url, ours, d), "an unclaimed database without rows or kinds")
	_, err := s.pool.Exec(ctx, `
		INSERT INTO drover_rows SELECT t, i % 2, i::text::bytea, '', 'v'
		FROM generate_series(1, 2500) i, unnest(ARRAY['cart', 'user']) t`)
	require.NoError(t, err)
	require.ErrorIs(t, Purge(ctx, url, ours, d), errUnclaimed)

	p := journal.Place{Type: "cart", Shard: 1}
	former := journaltest.Own(t, s, p, 4)
	require.NoError(t, s.RecordKind(ctx, "cart", "kv"))
	assert.ErrorContains(t, Purge(ctx, url, Cluster{ID: sharding.NewIncarnation()}, d), "it belongs to cluster")
	elsewhere := d
	elsewhere.Database = sharding.NewIncarnation()
	assert.ErrorContains(t, Purge(ctx, url, ours, elsewhere), elsewhere.Database.String())
	require.Equal(t, 2500, query(carts))

	var nodes errgroup.Group
	for range 3 {
		nodes.Go(func() error { return Purge(ctx, url, ours, d) })
	}
	require.NoError(t, nodes.Wait())
	_, err = former.Append(change(1))
	require.NoError(t, err)
	assert.ErrorIs(t, former.Ended(t), journal.ErrFenced)
	assert.Zero(t, query(carts))
	assert.Zero(t, query(`SELECT count(*) FROM drover_kinds`))
	assert.Equal(t, 2500, query(`SELECT count(*) FROM drover_rows WHERE type = 'user'`))

	successor := journaltest.Own(t, s, p, 6)
	at, err := successor.Append(change(1))
	require.NoError(t, err)
	successor.Settle(t, at)
	assert.ErrorIs(t, Purge(ctx, url, ours, d), errNewerOwner)
	assert.NotZero(t, query(carts), "a late deletion leaves the new type alone")
}
