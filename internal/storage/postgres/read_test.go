//go:build unix

package postgres

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/sharding"
)

// Reads that share a statement get the same rows as they would alone.
func testBatchOfReads(t *testing.T, server *pgtest.Server) {
	s := open(t, server.URL+"&pool_max_conns=2")
	defer s.Close()
	var batch []*reading
	for shard := range 2 {
		l := journaltest.Own(t, s, cart(shard), 1)
		for _, entity := range []string{"", "ada"} {
			l.Settle(t, add(t, l, []journal.Row{
				{Entity: entity, Key: []byte("b"), Value: []byte{byte(shard)}},
				{Entity: entity, Key: []byte("a"), Value: []byte{}},
				{Entity: entity, Key: []byte{sharding.Aside, 1}, Value: []byte("aside")},
			}))
			for _, from := range []string{"", "b", "c"} {
				for _, limit := range []int64{1, 10} {
					batch = append(batch, &reading{
						ctx: t.Context(), place: cart(shard), entity: entity, from: []byte(from), limit: limit,
					})
				}
			}
		}
	}

	require.True(t, s.reads.enter(&reading{}), "takes the only place")
	var wg sync.WaitGroup
	for _, r := range batch {
		want, err := s.readAlone(r)
		require.NoError(t, err)
		wg.Go(func() {
			got, err := s.read(r)
			if assert.NoError(t, err) && len(want)+len(got) > 0 {
				assert.Equal(t, want, got)
				assert.Equal(t, want, r.found, "the batch has not failed")
			}
		})
	}
	require.Eventually(t, func() bool {
		s.reads.mu.Lock()
		defer s.reads.mu.Unlock()
		return len(s.reads.waiting) == len(batch)
	}, patience, time.Millisecond)
	s.readWaiting()
	wg.Wait()
}
