package replica

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
)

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
