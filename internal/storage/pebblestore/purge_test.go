package pebblestore

import (
	"crypto/rand"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
)

func TestPurgeFreesOnlyTheDroppedType(t *testing.T) {
	s := open(t, "store", vfs.NewMem())
	defer s.Close()
	written := make(chan error, 1)
	_, put, err := s.Attach(func(_ journal.Position, err error) {
		select {
		case written <- err:
		default:
		}
	})
	require.NoError(t, err)
	write := func(p journal.Place, head *replication.Head, rows int) {
		var r replication.Record
		for i := range rows {
			value := make([]byte, 1000)
			_, _ = rand.Read(value)
			r.Rows = append(r.Rows, journal.Row{Entity: fmt.Sprint(i), Key: []byte("k"), Value: value})
		}
		w := &replication.Write{Place: p, Head: head, Apply: []replication.Record{r}}
		if r.Mark.At = 1; head != nil {
			w.Log = []replication.Record{r}
		}
		put(w)
		require.NoError(t, <-written)
	}
	plain, replicated := journal.Place{Type: "cart"}, journal.Place{Type: "cart", Shard: 1}
	reused, other := journal.Place{Type: "cart", Shard: 2}, journal.Place{Type: "user"}
	write(plain, nil, 4*fewRows)
	write(replicated, &replication.Head{Life: 9}, fewRows/2)
	write(reused, &replication.Head{Life: 10}, 1)
	write(other, nil, 1)
	db := s.db.Load()
	require.NoError(t, db.Flush())
	require.Greater(t, db.size(allKeys), uint64(1<<20))

	s.queue.Refuse(journal.Full, journal.ErrUnavailable)
	for range 2 {
		require.NoError(t, s.Purge(t.Context(), protocol.Drop{Type: "cart", Index: 10, Fence: 5}))
	}
	assert.Less(t, db.size(allKeys), uint64(32<<10))
	for p, want := range map[journal.Place]int{plain: 0, replicated: 0, reused: 1, other: 1} {
		rows, _, err := s.Piece(p, nil, 1<<20)
		require.NoError(t, err)
		assert.Len(t, rows, want, p)
	}
	shards, err := s.shardsOf("cart")
	require.NoError(t, err)
	assert.EqualValues(t, "[2]", fmt.Sprint(shards), "the heads and logs are gone")
}

// A compaction that the disk has not taken frees no space, so the purge must fail and be repeated.
func TestPurgeFailsWhenTheDiskFails(t *testing.T) {
	var failing atomic.Bool
	s := open(t, "store", errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") && failing.CompareAndSwap(true, false) {
			return syscall.EIO
		}
		return nil
	})))
	defer s.Close()
	tail := s.queue.Tail(journal.Place{Type: "cart"}, 1, func(journal.Position, error) {})
	require.NoError(t, s.queue.Do(t.Context(), tail, journal.Begin))

	ctx, d := t.Context(), protocol.Drop{Type: "cart", Index: 10, Fence: 5}
	failing.Store(true)
	require.Error(t, s.Purge(ctx, d))
	require.Eventually(t, func() bool { return s.Purge(ctx, d) == nil }, 20*time.Second, 10*time.Millisecond)
}
