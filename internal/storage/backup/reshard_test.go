package backup

import (
	"fmt"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

func TestReshardingIsBounded(t *testing.T) {
	const entities = 500
	value := make([]byte, 100<<10)
	for _, shards := range []uint32{1, 1000} {
		seen := map[cbor.ByteString]int{}
		r := resharder{batches: map[journal.Place]batch{}, give: func(p journal.Place, rows []Row) {
			require.LessOrEqual(t, len(rows)*len(value), pageBytes)
			for _, row := range rows {
				require.Equal(t, sharding.ShardOf(string(row.Entity), shards), p.Shard)
				seen[row.Entity]++
			}
		}}
		for i := range entities {
			row := Row{Entity: cbor.ByteString(fmt.Sprint(i)), Key: []byte("s"), Value: value}
			require.NoError(t, r.add(Page{Type: "cart", Rows: []Row{row}}, Type{Shards: shards}))
			require.LessOrEqual(t, (i+1-len(seen))*len(value), maxBuffered)
		}
		r.flushAll()
		require.Len(t, seen, entities)
		require.ErrorContains(t, r.add(Page{Rows: []Row{{Key: []byte("due")}}}, Type{Shards: shards}),
			"belongs to no entity")
	}
}
