package pebblestore

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// onTableWrite returns a file system that calls f before each write to a table.
func onTableWrite(f func()) vfs.FS {
	return errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".sst") {
			f()
		}
		return nil
	}))
}

func TestStatsFollowFilesAndCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := openMeasured(t, vfs.NewMem())
		defer m.close()
		m.fill(largeDocuments)
		read := func() Stats {
			_, _, err := m.Piece(cart(0), nil, 1<<30)
			require.NoError(t, err)
			time.Sleep(2 * statsEvery)
			return m.Stats()
		}
		first, second := read(), read()
		assert.Greater(t, first.DiskBytes, uint64(measuredShards*20*100<<10))
		assert.GreaterOrEqual(t, first.CacheMisses, uint64(20))
		assert.GreaterOrEqual(t, second.CacheHits-first.CacheHits, uint64(20))
		assert.Zero(t, second.Stalled)
	})
}

// A stall counts while it lasts, and the figures are served meanwhile.
func TestStatsCountAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		flushes := make(chan struct{})
		m := openMeasured(t, onTableWrite(func() { <-flushes }))
		defer m.close()
		rows := documents(0, 1, 4<<20)
		for range 16 {
			m.send(apply(cart(0), rows...))
			synctest.Wait()
		}
		time.Sleep(time.Second)
		assert.Equal(t, time.Second, m.Stats().Stalled)
		close(flushes)
		time.Sleep(time.Minute)
		assert.Equal(t, time.Second, m.Stats().Stalled)
	})
}

func TestTablesAreWrittenInLargePieces(t *testing.T) {
	writes := 0
	s := open(t, "store", onTableWrite(func() { writes++ }))
	require.NoError(t, own(t, s, place7, 1).write(apply(place7, documents(0, 1000, 1<<10)...)))
	require.NoError(t, s.Close())
	assert.InDelta(t, 6, writes, 2)
}

func TestCacheFollowsTheMemoryLimit(t *testing.T) {
	assert.EqualValues(t, 64<<20, cacheSize(256<<20))
	assert.EqualValues(t, 1<<30, cacheSize(8<<30))
}
