package consensus

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

func largeEntry(seq uint64) *protocol.Entry {
	put := []protocol.NamedShard{{Name: "a", Data: make([]byte, 1<<20)}}
	return &protocol.Entry{
		V: protocol.Version, Kind: protocol.KindEditNames, Command: protocol.Command{Seq: seq},
		EditNames: &protocol.EditNames{Type: "t", Put: put},
	}
}

// A few large entries are compacted like many small ones. Servers that have missed some catch up all the same.
func TestLogIsBoundedByBytes(t *testing.T) {
	if testing.Short() {
		t.Skip("writes hundreds of megabytes")
	}
	bubble.Test(t, testLogIsBoundedByBytes)
}

func testLogIsBoundedByBytes(t *testing.T) {
	const entries, mostKept = 90, 50
	servers := threeVoters(t, func(_ int, c Config) Config {
		c.Heartbeat = calm
		return c
	})
	leader, absent := servers[0], servers[2]
	write := func(from, to int) {
		for seq := from; seq < to; seq++ {
			leader.out.Put(largeEntry(uint64(seq)))
			eventually(t, "it is applied", func() bool { return len(leader.rec.log()) > seq })
		}
	}
	for _, missed := range [][2]int{{0, 20}, {20, entries}} { // first from the log, and then from a snapshot
		require.NoError(t, absent.Close())
		write(missed[0], missed[1])
		start(t, absent)
		eventually(t, "it catches up", func() bool { return len(absent.rec.log()) == missed[1] })
	}
	for _, s := range servers {
		first, _ := s.log.FirstIndex()
		last, _ := s.log.LastIndex()
		assert.LessOrEqual(t, last-first, uint64(mostKept))
	}
	for _, s := range servers {
		require.NoError(t, s.Close())
	}
}

func TestCacheIsBoundedByBytes(t *testing.T) {
	stored := raft.NewInmemStore()
	cache, data := &logCache{LogStore: stored}, make([]byte, 1<<20)
	for index := range uint64(100) {
		require.NoError(t, cache.StoreLog(&raft.Log{Index: index + 1, Data: data}))
	}
	assert.Len(t, cache.entries, cachedBytes/len(data))

	require.NoError(t, cache.DeleteRange(99, 100))
	var entry raft.Log
	require.ErrorIs(t, cache.GetLog(100, &entry), raft.ErrLogNotFound)
	require.NoError(t, cache.StoreLog(&raft.Log{Index: 99, Term: 2}))
	for index, term := range map[uint64]uint64{1: 0, 98: 0, 99: 2} {
		require.NoError(t, cache.GetLog(index, &entry))
		assert.Equal(t, []uint64{index, term}, []uint64{entry.Index, entry.Term})
	}
}

func TestRequestIsBoundedByBytes(t *testing.T) {
	for size, want := range map[int]int{1: 20, 1 << 20: maxAppendBytes >> 20, maxAppendBytes + 1: 1} {
		q, entry := &raft.AppendEntriesRequest{}, &raft.Log{Data: make([]byte, size)}
		for range 20 {
			q.Entries = append(q.Entries, entry)
		}
		shorten(q)
		assert.Len(t, q.Entries, want, size)
	}
}
