package pebblestore

import (
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// manyTables returns a database with n tables, of which table i has the keys {i, 0} and {i, 1}, and their size.
func manyTables(t *testing.T, fs vfs.FS, n byte) (d *database, bytes uint64) {
	options := &pebble.Options{FS: fs, DisableAutomaticCompactions: true, DisableTableStats: true,
		EventListener: &pebble.EventListener{DataCorruption: func(pebble.DataCorruptionInfo) {}}}
	db, err := pebble.Open("store", options)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	for i := range n {
		require.NoError(t, db.Set([]byte{i, 0}, nil, nil))
		require.NoError(t, db.Set([]byte{i, 1}, nil, nil))
		require.NoError(t, db.Flush())
	}
	return &database{DB: db}, uint64(db.Metrics().Levels[0].TablesSize)
}

// The race detector fails this test if size calls EstimateDiskUsage.
func TestConcurrentSizes(t *testing.T) {
	d, want := manyTables(t, vfs.NewMem(), 100)
	for range 200 {
		require.NoError(t, d.Set([]byte{200}, nil, nil))
		require.NoError(t, d.Compact(t.Context(), []byte{200}, []byte{201}, false))
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() { assert.Equal(t, want, d.size(span{[]byte{0}, []byte{100}})) })
		}
		callers.Wait()
	}
}

func TestSizeLeavesOutAnUnreadableTable(t *testing.T) {
	fs := vfs.NewMem()
	d, want := manyTables(t, fs, 3)
	file, err := fs.Create(fs.PathJoin("store", d.allTables()[0].BackingSSTNum.String()+".sst"), "")
	require.NoError(t, err)
	require.NoError(t, file.Close())
	assert.Equal(t, want-d.allTables()[0].Size, d.size(span{[]byte{0, 1}, []byte{3}}))
}
