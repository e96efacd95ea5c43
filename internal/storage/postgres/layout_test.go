//go:build unix

package postgres

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// A number of shards is accepted exactly if it finds every entity, also if the sample covers only the first shard.
func testLayout(t *testing.T, url string) {
	s := open(t, url)
	defer s.Close()
	write := func(name sharding.TypeName, entities int, count uint32) (Layout, [][]byte) {
		var shards []int64
		var ids [][]byte
		for i := range entities {
			id := fmt.Sprint("\xff\x00", i)
			shards, ids = append(shards, int64(sharding.ShardOf(id, count))), append(ids, []byte(id))
		}
		_, err := s.pool.Exec(t.Context(), `
			INSERT INTO drover_rows SELECT $1::text, shard, entity, 's', ''
			FROM unnest($2::bigint[] || 99::bigint, $3::bytea[] || ''::bytea) AS r (shard, entity)
			ON CONFLICT DO NOTHING`, string(name), shards, ids)
		require.NoError(t, err)
		l, err := s.Layout(t.Context(), name)
		require.NoError(t, err)
		return l, ids
	}
	for _, entities := range []int{0, 1, 2, 20, 3000} {
		l, ids := write(sharding.TypeName(fmt.Sprint("t", entities)), entities, 16)
		for n := uint32(1); n <= 64; n++ {
			findsAll := true
			for _, id := range ids {
				findsAll = findsAll && sharding.ShardOf(string(id), n) == sharding.ShardOf(string(id), 16)
			}
			assert.Equal(t, findsAll, l.Check(n, "") == nil, "%d entities, %d shards", entities, n)
		}
	}
	testKeyedLayout(t, s)
	l, _ := write("cart", 20, 16)
	require.ErrorContains(t, l.Check(12, ""), "written with shards = 16, and the configuration has shards = 12")
	l, _ = write("cart", 20, 12)
	require.ErrorIs(t, l.Check(12, ""), ErrMixedLayout)
}

// The sample must reach beyond the first key, however many entities that has.
func testKeyedLayout(t *testing.T, s *Store) {
	var shards []int64
	var ids [][]byte
	for i := range 24 * 150 {
		id := fmt.Sprint(i%24, ":", i)
		shards, ids = append(shards, int64(sharding.ShardOfEntity(id, ":", 2))), append(ids, []byte(id))
	}
	_, err := s.pool.Exec(t.Context(), `
		INSERT INTO drover_rows SELECT 'order', shard, entity, 's', ''
		FROM unnest($1::bigint[], $2::bytea[]) AS r (shard, entity)`, shards, ids)
	require.NoError(t, err)
	for _, name := range []sharding.TypeName{"order", "unused"} {
		require.NoError(t, writeSeparator(t.Context(), s.pool, name, ":"))
	}
	l, err := s.Layout(t.Context(), "order")
	require.NoError(t, err)
	for n := uint32(1); n <= 64; n++ {
		assert.Equal(t, n == 2, l.Check(n, ":") == nil, "%d shards", n)
	}
	assert.Error(t, l.Check(2, ""))
	l, err = s.Layout(t.Context(), "unused")
	require.NoError(t, err)
	assert.NoError(t, l.Check(2, ""), "without rows, any separator will do")
}
