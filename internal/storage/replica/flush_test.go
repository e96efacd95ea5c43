package replica

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

func TestLinger(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		records              int
		latency, since, want time.Duration
	}{
		"a single caller never waits":      {1, 4 * ms, 0, 0},
		"many wait for a share of commits": {50, 4 * ms, 0, 4 * ms / lingerShare},
		"the wait is bounded":              {50, time.Minute, 0, maxLinger},
		"a slow disk has waited already":   {50, 20 * ms, 10 * ms, 0},
	} {
		var l linger
		now := sharding.Instant(time.Hour)
		for range 200 {
			l.committed(c.latency)
			l.records = c.records
			l.flush(now)
		}
		assert.InDelta(t, c.want, l.wait(now.Add(c.since)), float64(time.Microsecond), name)
	}
}

// A deletion goes to the disk directly. It must not overtake the batched records of a closed log.
func TestDeletionFollowsBatchedRecords(t *testing.T) {
	for name, remove := range map[string]func(*node) error{
		"drop": func(n *node) error { return n.Drop(t.Context(), here) },
		"purge": func(n *node) error {
			return n.cfg.Disk.Purge(t.Context(), protocol.Drop{Type: here.Type, Index: 1, Fence: 2})
		},
	} {
		a := open(t, "a", vfs.NewMem())
		defer a.Close()
		log, err := a.Open(t.Context(), here, 1, ignore)
		require.NoError(t, err)
		a.cfg.Disk.BeforeBatch(func() {}) // as if the writer were busy
		_, err = log.Append([]journal.Row{{Entity: "x", Value: []byte{1}}})
		require.NoError(t, err)
		log.Close()
		require.NoError(t, remove(a))
		log, err = a.Open(t.Context(), here, 2, ignore)
		require.NoError(t, err)
		rows, err := log.Rows(t.Context(), 0, "x", nil, 0)
		require.NoError(t, err)
		assert.Empty(t, rows, name)
	}
}
