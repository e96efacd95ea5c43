package pebblestore

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/replication"
)

// releasedStore is a store of format 2 as commit e9a7720 left it at a power loss. Each of 14 shards has
// documents(shard, 4, 300). Twelve are in a table. The others are in the write-ahead log, with a roster and the head
// and one unapplied record of shard 13.
const releasedStore = "testdata/e9a7720"

// loadReleasedStore copies the files, and does not open them.
func loadReleasedStore(t *testing.T) *damagedStore {
	d := &damagedStore{t: t, fs: vfs.NewMem()}
	require.NoError(t, d.fs.MkdirAll("store", 0o700))
	entries, err := os.ReadDir(releasedStore)
	require.NoError(t, err)
	for _, e := range entries {
		b, err := os.ReadFile(filepath.Join(releasedStore, e.Name()))
		require.NoError(t, err)
		overwrite(t, d.fs, "store/"+e.Name(), b)
	}
	d.table = files(t, d.fs, ".sst")[0]
	for shard := range 14 {
		d.docs = append(d.docs, documents(shard, 4, 300))
	}
	return d
}

// A released store opens whole. Upgrade alone does not change its format.
func TestReleasedStoreOpens(t *testing.T) {
	d := loadReleasedStore(t)
	d.reopen()
	require.Empty(t, d.check())
	term := replication.Term{Epoch: 3}
	require.Equal(t, []replication.Kept{{
		Place: cart(13),
		Head:  replication.Head{Term: term, Applied: replication.Mark{At: 1, Hash: 11}, Number: 5},
		Log:   []replication.Record{{Mark: replication.Mark{At: 2, Hash: 12}, Term: term, Rows: d.docs[13][:1]}},
	}}, d.a.kept)
	require.EqualValues(t, 7, d.Seen())
	d.Upgrade()
	d.refill(0)
	require.Equal(t, formatOfCopies, d.format())
	require.NoError(t, d.Close())
}

// A released store takes format 3 only after Upgrade, and only while a repair has lost rows.
func TestReleasedStoreIsUpgraded(t *testing.T) {
	d := loadReleasedStore(t)
	d.damage(6, 2)
	d.reopen()
	defer func() { require.NoError(t, d.Close()) }()
	damaged := d.check()
	require.Greater(t, len(damaged), 1)
	d.refill(damaged[0])
	require.Equal(t, formatOfCopies, d.format(), "the cluster may still roll back")
	d.Upgrade()
	d.refill(damaged[0])
	d.reopen()
	require.Equal(t, formatOfLoss, d.format())
	require.Equal(t, damaged[1:], d.check())
	for _, shard := range damaged[1:] {
		d.refill(shard)
	}
	require.Empty(t, d.check())
	require.Equal(t, formatOfCopies, d.format())
}
