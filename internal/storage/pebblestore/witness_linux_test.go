package pebblestore

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
)

func openWitnessed(t *testing.T, disk vfs.FS, memory string) *Store {
	s, err := Open(Config{Dir: "store", FS: disk, WitnessDir: memory, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	return s
}

// cloneMemory returns the witness directory as a kill would leave it now.
func cloneMemory(t *testing.T, from string) string {
	to := t.TempDir()
	entries, err := os.ReadDir(from)
	require.NoError(t, err)
	for _, e := range entries {
		b, err := os.ReadFile(filepath.Join(from, e.Name()))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(to, e.Name()), b, 0o600))
	}
	return to
}

// A store keeps its lineage only if it provably has its last durable batch.
func TestLineage(t *testing.T) {
	disk, memory := vfs.NewCrashableMem(), t.TempDir()
	image := func(of *vfs.MemFS) *vfs.MemFS { return of.CrashClone(vfs.CrashCloneCfg{}) }
	s := openWitnessed(t, disk, memory)
	lineage := s.Lineage()
	require.NoError(t, s.Begin(t.Context(), 1))
	require.NoError(t, s.Close())
	assert.NoError(t, os.Remove(memory), "a clean close leaves nothing there")

	closed, memory := image(disk), t.TempDir()
	s = openWitnessed(t, disk, memory)
	require.NoError(t, s.queue.Do(t.Context(), nil, journal.Sync))
	stale := image(disk)
	require.NoError(t, s.queue.Do(t.Context(), nil, journal.Sync)) // leaves tend nothing to write
	killed, survived := image(disk), cloneMemory(t, memory)
	require.NoError(t, s.Close())

	withTail := func(change func([]byte) []byte) *vfs.MemFS {
		fs := image(killed)
		logs := files(t, fs, ".log")
		b, err := readFile(fs, logs[len(logs)-1])
		require.NoError(t, err)
		overwrite(t, fs, logs[len(logs)-1], change(b))
		return fs
	}
	for name, c := range map[string]struct {
		disk   *vfs.MemFS
		memory string
		keeps  bool
	}{
		"kill":                   {image(killed), survived, true},
		"clean close and reboot": {image(disk), t.TempDir(), true},
		"power loss":             {image(killed), t.TempDir(), false},
		"stale image":            {stale, survived, false},
		"stale closed image":     {closed, survived, false},
		"truncated tail":         {withTail(func(b []byte) []byte { return b[:len(b)-1] }), survived, false},
		"damaged tail":           {withTail(func(b []byte) []byte { b[len(b)-1]++; return b }), survived, false},
	} {
		s := openWitnessed(t, c.disk, cloneMemory(t, c.memory))
		assert.Equal(t, c.keeps, s.Lineage() == lineage, name)
		require.NoError(t, s.Close())
	}
}

func FuzzCheckpoint(f *testing.F) {
	f.Add(appendCheckpoint(nil, replication.Checkpoint{Lineage: 1, Start: 2, Batches: 3}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if c := decodeCheckpoint(b); c != (replication.Checkpoint{}) {
			require.Equal(t, b[:checkpointSize], appendCheckpoint(nil, c))
		}
	})
}

// Commit 0866833 wrote this store, with one replica and no checkpoint. Nothing proves that replica complete.
func TestStoreWithoutCheckpointOpens(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata/0866833")))
	s, err := Open(Config{Dir: dir, WitnessDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	a, err := attach(s)
	require.NoError(t, err)
	assert.Equal(t, []replication.Kept{{Place: place7, Head: replication.Head{Number: 5}}}, a.kept)
	assert.EqualValues(t, 4, s.Count().Start)
	assert.NotZero(t, s.Lineage())
	require.NoError(t, s.Close())
}
