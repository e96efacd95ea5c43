//go:build unix

package postgres

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/gauge"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// testGauge: the figure of a shard follows its writes, and its next owner arrives at the same one.
func testGauge(t *testing.T, url string) {
	a, b := open(t, url), open(t, url)
	defer a.Close()
	defer b.Close()
	give := func(owner sharding.NodeID, e sharding.Epoch) {
		records := []protocol.ShardRecord{{Shard: place.Shard, Owner: sharding.Member{Node: owner}, Epoch: e}}
		a.Follow(place.Type, records, sharding.Member{Node: "a"})
		b.Follow(place.Type, records, sharding.Member{Node: "b"})
	}
	bytes := func(s *Store) uint64 {
		var load protocol.NodeLoad
		if s.Measure(&load, 0); len(load.State.Shards) == 0 {
			return 0
		}
		return load.State.Shards[0].Bytes
	}
	write := func(s *Store, e sharding.Epoch, rows []journal.Row) {
		log, err := s.Open(t.Context(), place, e, func(journal.Position, error) {})
		require.NoError(t, err)
		at, err := log.Append(rows)
		require.NoError(t, err)
		_, err = log.Rows(t.Context(), at, "nobody", nil, 0)
		require.NoError(t, err)
	}
	rows := make([]journal.Row, pageRows+500)
	for i := range rows {
		rows[i] = journal.Row{Entity: fmt.Sprint("e", i/3), Key: []byte{byte(i % 3)}, Value: make([]byte, 100)}
	}
	rows[0].Value = make([]byte, 1<<20) // compressed by the database
	give("a", 1)
	write(a, 1, rows[:1])
	require.Eventually(t, func() bool { return bytes(a) == 1<<20+3 }, patience, time.Millisecond)
	write(a, 1, rows)

	var page gauge.Page
	for _, want := range []bool{false, true} {
		done, err := b.readPage(t.Context(), place, &page)
		require.NoError(t, err)
		require.Equal(t, want, done)
	}
	require.Equal(t, page.Bytes, page.Estimate, "the pages have each row once, and the first one knows the sum")
	want := bytes(a)
	require.InEpsilon(t, page.Bytes, want, 0.1)

	give("b", 2)
	require.Zero(t, bytes(a))
	require.Eventually(t, func() bool { return bytes(b) == want }, patience, time.Millisecond)
	write(b, 2, []journal.Row{{Entity: "e0", Key: []byte{0}}})
	require.Equal(t, want-(1<<20+3), bytes(b))
}
