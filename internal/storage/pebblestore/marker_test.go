package pebblestore

import (
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A file system may persist the unsynced changes of a directory in any order. So a manifest is durable before a marker
// names it, and a marker before its predecessor is removed.
func TestMarkersChangeInOrder(t *testing.T) {
	var mu sync.Mutex
	var unsynced string
	removed := 0
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		isMarker := strings.Contains(op.Path, "marker.")
		switch {
		case op.Kind == errorfs.OpFileSync && op.Path == "store":
			unsynced = ""
		case op.Kind == errorfs.OpRemove && isMarker:
			removed++
			assert.Empty(t, unsynced, "when %s is removed", op.Path)
		case op.Kind == errorfs.OpCreate && (isMarker || strings.Contains(op.Path, "MANIFEST-")):
			if isMarker {
				assert.Empty(t, unsynced, "when %s is created", op.Path)
			}
			unsynced = op.Path
		}
		return nil
	}))
	for range 2 {
		require.NoError(t, open(t, "store", fs).Close())
	}
	require.NotZero(t, removed)
}
