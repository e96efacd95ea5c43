package pebblestore

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/replication"
)

// nextRecord logs a record of shard 0 and applies the previous one.
func nextRecord(at replication.Position) *replication.Write {
	w := logRecord(cart(0), at, 10)
	if at > 1 {
		w.Apply, w.Unlog = logRecord(cart(0), at-1, 10).Log, []replication.Position{at - 1}
		w.Head.Applied.At = at - 1
	}
	return w
}

// A batch that extends or truncates the node log is torn. It counts only if it is whole, and the next one is durable.
func TestTornNodeLog(t *testing.T) {
	for _, truncates := range []bool{false, true} {
		fs := vfs.NewCrashableMem()
		s := open(t, "store", fs)
		a, err := attach(s)
		require.NoError(t, err)
		require.NoError(t, a.write(nextRecord(1)))
		require.NoError(t, a.write(nextRecord(2)))
		_, before := latestLog(t, fs)
		s.usesLog.Store(!truncates)
		require.NoError(t, a.write(nextRecord(3)))
		name, after := latestLog(t, fs)
		disk := fs.CrashClone(vfs.CrashCloneCfg{})
		require.NoError(t, s.Close())

		// The store's periodic empty batch may precede or follow the write, so only the end points are certain.
		for _, arrived := range []int{len(before), len(before) + 1, len(before) + 40, len(after)} {
			fs := disk.CrashClone(vfs.CrashCloneCfg{})
			overwrite(t, fs, name, after[:arrived])
			last := replication.Position(2)
			if arrived == len(after) {
				last = 3
			}
			for _, at := range []replication.Position{last, last + 1} {
				s := open(t, "store", fs)
				a, err := attach(s)
				require.NoError(t, err)
				w := nextRecord(at)
				require.Equal(t, []replication.Kept{{Place: cart(0), Head: *w.Head, Log: w.Log}}, a.kept)
				require.NoError(t, a.write(nextRecord(at+1)))
				fs = fs.CrashClone(vfs.CrashCloneCfg{})
				require.NoError(t, s.Close())
			}
		}
	}
}

// The replay after a power loss brings back nothing of a purged shard, even if a new type has taken its place.
func TestReplayDoesNotUndoPurge(t *testing.T) {
	for _, want := range [][]replication.Kept{nil, {{Place: cart(0), Head: replication.Head{Life: 10}}}} {
		fs := vfs.NewCrashableMem()
		s := open(t, "store", fs)
		a, err := attach(s)
		require.NoError(t, err)
		for at := range replication.Position(3) {
			require.NoError(t, a.write(nextRecord(at+1)))
		}
		require.NoError(t, s.db.Load().Flush())
		require.NoError(t, s.Purge(t.Context(), protocol.Drop{Type: "cart", Index: 10, Fence: 5}))
		for _, k := range want {
			require.NoError(t, a.write(&replication.Write{Place: k.Place, Head: &k.Head}))
		}
		crashed := fs.CrashClone(vfs.CrashCloneCfg{})
		require.NoError(t, s.Close())

		s = open(t, "store", crashed)
		a, err = attach(s)
		require.NoError(t, err)
		require.Equal(t, want, a.kept)
		rows, _, err := s.Piece(cart(0), nil, 1<<20)
		require.NoError(t, err)
		require.Empty(t, rows)
		require.NoError(t, s.Close())
	}
}
