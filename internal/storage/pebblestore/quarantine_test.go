package pebblestore

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

var carts = []sharding.TypeName{"cart"}

func nodeConfig(fs vfs.FS) (Config, *words) {
	log := &words{}
	logger := slog.New(slog.NewTextHandler(log, nil))
	return Config{Dir: "store", FS: fs, ID: sharding.Incarnation{1}, Logger: logger}, log
}

// openReplicated opens a store with a few writes that other nodes have too.
func openReplicated(t *testing.T, cfg Config) (*Store, *attachment) {
	s, err := Open(cfg)
	require.NoError(t, err)
	a, err := attach(s)
	require.NoError(t, err)
	for _, doc := range documents(0, 4, 100) {
		require.NoError(t, a.write(apply(cart(0), doc)))
	}
	s.SetReplicated(carts)
	require.Eventually(t, func() bool { return isReplicated(s.cfg) }, patience, poll)
	return s, a
}

func corruptLog(t *testing.T, fs vfs.FS) {
	log, b := latestLog(t, fs)
	rot(t, fs, log, bytes.Index(b, documents(0, 1, 100)[0].Value))
}

func corruptManifest(t *testing.T, fs vfs.FS) {
	for _, name := range files(t, fs, "") {
		if isManifest(fs.PathBase(name)) {
			flip(t, fs, name, 20)
		}
	}
}

// A replicated store that does not open is kept unchanged under another name, and an empty one takes its place.
func TestQuarantine(t *testing.T) {
	for name, corrupt := range map[string]func(*testing.T, vfs.FS){"log": corruptLog, "manifest": corruptManifest} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewCrashableMem()
			cfg, _ := nodeConfig(mem)
			s, _ := openReplicated(t, cfg)
			require.NoError(t, note{fs: mem, dir: "store"}.syncDir())
			fs := mem.CrashClone(vfs.CrashCloneCfg{})
			require.NoError(t, s.Close())
			corrupt(t, fs)
			before := snapshot(t, fs)

			cfg, log := nodeConfig(fs)
			s, err := Open(cfg)
			require.NoError(t, err)
			defer s.Close()
			require.Equal(t, cfg.ID, s.ID())
			require.Zero(t, s.Count())
			require.False(t, isReplicated(cfg), "nothing is known about the new store")
			require.Equal(t, 1, log.count("moved_to=store.corrupt-1"))
			require.Zero(t, log.count("accept-data-loss"))
			for name, want := range before {
				require.Equal(t, want, string(content(t, fs, strings.Replace(name, "store", "store.corrupt-1", 1))))
			}
			require.Equal(t, []string{"store.corrupt-1"}, s.Quarantined())
			require.NoError(t, fs.RemoveAll("store.corrupt-1"))
			require.Eventually(t, func() bool { return len(s.Quarantined()) == 0 }, patience, poll)
		})
	}
}

// Pebble opens a store whose list of replicas is corrupt, but the node cannot use it.
func TestQuarantineOfUnreadableReplicaList(t *testing.T) {
	cfg, _ := nodeConfig(vfs.NewMem())
	s, a := openReplicated(t, cfg)
	docs := documents(1, 40, 1000)
	for i := range docs {
		record := replication.Record{Mark: replication.Mark{At: replication.Position(i + 1)}, Rows: docs[i : i+1]}
		require.NoError(t, a.write(&replication.Write{Place: cart(1), Log: []replication.Record{record},
			Head: &replication.Head{}}))
	}
	require.NoError(t, s.Close())
	table := slices.Max(files(t, cfg.FS, ".sst"))
	flip(t, cfg.FS, table, bytes.Index(content(t, cfg.FS, table), docs[20].Value[100:120]))
	s, err := Open(cfg)
	require.NoError(t, err)
	defer s.Close()
	require.Len(t, s.Quarantined(), 1)
}

// A corrupt store stays in place unless it is known to be replicated.
func TestNoQuarantine(t *testing.T) {
	withdrawn := func(t *testing.T, s *Store) {
		require.Eventually(t, func() bool { return !isReplicated(s.cfg) }, patience, poll)
	}
	for name, prepare := range map[string]func(*testing.T, *Store, *Config){
		"a shard depends on it": func(t *testing.T, s *Store, _ *Config) {
			s.SetReplicated(nil)
			withdrawn(t, s)
		},
		"rows of another type": func(t *testing.T, s *Store, _ *Config) {
			s.SetReplicated([]sharding.TypeName{"order"})
			withdrawn(t, s)
		},
		"of another node": func(_ *testing.T, _ *Store, cfg *Config) { cfg.ID = sharding.Incarnation{2} },
		"a corrupt note":  func(t *testing.T, _ *Store, cfg *Config) { flip(t, cfg.FS, "store/"+replicatedFile, 2) },
	} {
		t.Run(name, func(t *testing.T) {
			cfg, _ := nodeConfig(vfs.NewMem())
			s, _ := openReplicated(t, cfg)
			prepare(t, s, &cfg)
			require.NoError(t, s.Close())
			corruptManifest(t, cfg.FS)
			before := snapshot(t, cfg.FS)
			_, err := Open(cfg)
			require.ErrorIs(t, err, journal.ErrDamaged)
			require.Equal(t, before, snapshot(t, cfg.FS))
		})
	}
}

// No corrupt store is deleted to make room for another.
func TestQuarantineIsBounded(t *testing.T) {
	cfg, _ := nodeConfig(vfs.NewMem())
	for n := range maxQuarantined + 1 {
		s, _ := openReplicated(t, cfg)
		require.Len(t, s.Quarantined(), n)
		require.NoError(t, s.Close())
		corruptManifest(t, cfg.FS)
	}
	_, err := Open(cfg)
	require.ErrorIs(t, err, journal.ErrDamaged)
	require.ErrorContains(t, err, "still in store.corrupt-1 and store.corrupt-2")
	require.NoError(t, cfg.FS.RemoveAll("store.corrupt-1"))
	s, err := Open(cfg)
	require.NoError(t, err)
	require.NoError(t, s.Close())
}

func TestNoQuarantineOfSymbolicLink(t *testing.T) {
	cfg, _ := nodeConfig(vfs.Default)
	disk := t.TempDir()
	cfg.Dir = filepath.Join(t.TempDir(), DirName)
	require.NoError(t, os.Symlink(disk, cfg.Dir))
	s, _ := openReplicated(t, cfg)
	require.NoError(t, s.Close())
	tables, err := filepath.Glob(filepath.Join(disk, "*.sst"))
	require.NoError(t, err)
	require.NoError(t, os.Remove(tables[0]))
	_, err = Open(cfg)
	require.ErrorIs(t, err, journal.ErrDamaged)
	require.ErrorContains(t, err, "symbolic link")
}

// An I/O error makes a running store replay its log, which is corrupt. It asks for a restart only if that helps.
func TestCorruptAtReopen(t *testing.T) {
	for _, replicated := range []bool{true, false} {
		cfg, log := nodeConfig(vfs.NewMem())
		reported := make(chan error, 100)
		cfg.OnCorrupt = func(err error) { reported <- err }
		s, _ := openReplicated(t, cfg)
		if !replicated {
			s.SetReplicated(nil)
		}
		corruptLog(t, cfg.FS)
		s.db.Load().guard.fail(syscall.EIO)
		require.Eventually(t, func() bool { return log.count("cannot be reopened yet") > 0 }, patience, poll)
		require.ErrorIs(t, s.Close(), journal.ErrUnavailable)
		s.done.Wait()
		if !replicated {
			require.Empty(t, reported)
			continue
		}
		require.NotEmpty(t, reported)
		require.ErrorContains(t, <-reported, "is corrupt")
		require.Eventually(t, func() bool { // the lock is released in the background
			var err error
			s, err = Open(cfg)
			return err == nil
		}, patience, poll)
		require.Len(t, s.Quarantined(), 1)
		require.NoError(t, s.Close())
	}
}
