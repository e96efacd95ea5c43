package replica

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// A writer that waits for room goes on when another shard's commit makes some.
func TestWriterWaitsForRoom(t *testing.T) {
	a := open(t, "a", vfs.NewMem())
	defer a.Close()
	full, err := a.Open(t.Context(), here, 1, ignore)
	require.NoError(t, err)
	other, err := a.Open(t.Context(), journal.Place{Type: here.Type, Shard: here.Shard + 1}, 1, ignore)
	require.NoError(t, err)
	ids := []sharding.Incarnation{a.cfg.Disk.ID(), {1}}
	tell(1, &protocol.Copies{Set: ids, Standby: ids[1]}, a)
	a.mu.Lock()
	a.maxUncommitted = 1 << 10
	a.mu.Unlock()
	_, err = full.Append([]journal.Row{{Entity: "x", Key: []byte{1}, Value: make([]byte, 1<<10)}})
	require.NoError(t, err)

	for range 3 { // a shard without uncommitted records does not wait for the others
		at, err := other.Append([]journal.Row{{Entity: "y", Key: []byte{1}, Value: []byte{1}}})
		require.NoError(t, err)
		require.Eventually(t, func() bool { return other.Durable() >= at }, timeout, poll)
	}

	appended := make(chan error)
	wait := func(l journal.Log) {
		go func() {
			_, err := l.Append([]journal.Row{{Entity: "y", Key: []byte{1}, Value: []byte{1}}})
			appended <- err
		}()
		require.Eventually(t, func() bool {
			a.mu.Lock()
			defer a.mu.Unlock()
			return len(a.waiting) == 1
		}, timeout, poll)
	}
	setLimit := func(bytes int64) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.maxUncommitted = bytes
	}
	setLimit(1 << 8) // at four times the limit, every shard waits
	wait(other)
	setLimit(1 << 10)
	require.NoError(t, <-appended)

	wait(full)
	tell(1, &protocol.Copies{Set: ids[:1], Number: 1}, a)
	require.NoError(t, <-appended)
}
