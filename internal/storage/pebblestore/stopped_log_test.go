package pebblestore

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/replication"
)

// Salvage sees the records that a crash has left in the node log.
func TestStoppedStoreIncludesTheNodeLog(t *testing.T) {
	dir, image := t.TempDir(), t.TempDir()
	s := open(t, dir, nil)
	defer s.Close()
	a, err := attach(s)
	require.NoError(t, err)
	for at := range replication.Position(3) {
		require.NoError(t, a.write(nextRecord(at+1)))
	}
	require.NoError(t, os.CopyFS(image, os.DirFS(dir)))
	stopped, err := OpenStopped(image)
	require.NoError(t, err)
	defer stopped.Close()
	require.False(t, stopped.db.log.isEmpty())
	w := nextRecord(3)
	require.Equal(t, []replication.Kept{{Place: cart(0), Head: *w.Head, Log: w.Log}}, stopped.Replicas)
}
