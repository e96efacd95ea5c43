package pebblestore

import (
	"bytes"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/testkit/seeded"
)

func snapshot(t *testing.T, fs vfs.FS) map[string]string {
	all := map[string]string{}
	for _, name := range files(t, fs, "") {
		if !strings.HasSuffix(name, "LOCK") {
			all[name] = string(content(t, fs, name))
		}
	}
	return all
}

// crashedAfter returns the disk after a power loss that follows acknowledged writes, and the end of each in the log.
func crashedAfter(t *testing.T, docs []journal.Row) (disk *vfs.MemFS, log string, ends []int) {
	fs := vfs.NewCrashableMem()
	s := open(t, "store", fs)
	defer s.Close()
	l := own(t, s, place7, 1)
	for _, doc := range docs {
		require.NoError(t, l.write(apply(place7, doc)))
		name, b := latestLog(t, fs)
		log, ends = name, append(ends, len(b))
	}
	return fs.CrashClone(vfs.CrashCloneCfg{}), log, ends
}

// A bit flips anywhere before the last acknowledged write. The store refuses to open, names the file, and changes
// nothing. The small log has all its bytes tried, and lies within one block, where Pebble's own check sees nothing.
func TestDamagedLog(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	for _, size := range []int{1, 20 << 10} {
		docs := documents(0, 4, size)
		disk, log, ends := crashedAfter(t, docs)
		refused := func(at int, bit byte) {
			fs := disk.CrashClone(vfs.CrashCloneCfg{})
			b := content(t, fs, log)
			b[at] ^= bit
			overwrite(t, fs, log, b)
			before := snapshot(t, fs)
			s, _, err := openTold(fs)
			if err == nil { // the padding at the end of a block
				require.Zero(t, b[at]^bit, "byte %d", at)
				require.EqualValues(t, len(docs), own(t, s, place7, 1).Durable(), "byte %d", at)
				require.NoError(t, s.Close())
				return
			}
			require.ErrorIs(t, err, journal.ErrDamaged)
			require.ErrorContains(t, err, "the write-ahead log "+log+" is corrupt")
			require.Equal(t, before, snapshot(t, fs))
		}
		if size > 1 {
			for range 5 {
				refused(seeded.N(ends[2]), 1)
			}
			continue
		}
		for at := range ends[2] {
			refused(at, 1) // in a chunk's log number, this forges the mark that ends a log
		}
	}
}

// Damage in the very last write is detected once the store has been idle for a moment.
func TestDamagedLastWrite(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := open(t, "store", fs)
	defer s.Close()
	doc := documents(0, 1, 100)[0]
	require.NoError(t, own(t, s, place7, 1).write(apply(place7, doc)))
	require.Eventually(t, func() bool {
		crashed := fs.CrashClone(vfs.CrashCloneCfg{})
		log, b := latestLog(t, crashed)
		flip(t, crashed, log, bytes.Index(b, doc.Value))
		again, _, err := openTold(crashed)
		if err == nil {
			_ = again.Close()
		}
		return err != nil && strings.Contains(err.Error(), "is corrupt")
	}, patience, 100*poll)
}

// The operator accepts the loss as the error says. The store has the writes before the damage, and keeps the log.
func TestAcceptedLoss(t *testing.T) {
	fs, log, ends := crashedAfter(t, documents(0, 5, 100))
	flip(t, fs, log, ends[1]+30)
	damaged := content(t, fs, log)
	_, _, err := openTold(fs)
	_, accept, found := strings.Cut(err.Error(), "create the empty file ")
	require.True(t, found, err)
	overwrite(t, fs, accept, nil)
	for range 2 {
		s := open(t, "store", fs)
		require.EqualValues(t, 2, own(t, s, place7, 1).Durable())
		require.NoError(t, s.Close())
	}
	require.Equal(t, damaged, content(t, fs, log+".damaged"))
	require.NotContains(t, snapshot(t, fs), accept)
}

// A log of store format 1 has no markers, so damage cannot be told from a torn write. What is dropped is kept.
func TestLogWithoutMarkersIsKept(t *testing.T) {
	fs, log, ends := crashedAfter(t, documents(0, 5, 100))
	require.NoError(t, fs.Remove("store/"+saltFile))
	flip(t, fs, log, ends[1]+30)
	damaged := content(t, fs, log)
	s := open(t, "store", fs)
	require.NoError(t, s.Close())
	require.Equal(t, damaged, content(t, fs, log+".damaged"))
}

// Writes that were never synced may reach the disk in any order. A hole among them is no damage.
func TestHoleInUnsyncedTail(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := open(t, "store", fs)
	defer s.Close()
	l := own(t, s, place7, 1)
	docs := documents(0, 4, 100)
	require.NoError(t, l.write(apply(place7, docs[0])))
	for i, doc := range docs[1:] {
		w := apply(place7, doc)
		w.Lazy = i < 2
		require.NoError(t, l.write(w))
	}
	crashed := fs.CrashClone(vfs.CrashCloneCfg{})
	log, b := latestLog(t, crashed)
	flip(t, crashed, log, bytes.Index(b, docs[1].Value)) // as if the power had failed during the last sync
	again := open(t, "store", crashed)
	require.EqualValues(t, 1, own(t, again, place7, 1).Durable())
	require.NoError(t, again.Close())
}

// A log that was closed in order is intact, however close to the end of a block its last record is.
func TestLogEndsNearBlockEnd(t *testing.T) {
	const block = 32 << 10
	for gap := range 24 {
		mem, flush := vfs.NewCrashableMem(), make(chan struct{})
		s := open(t, "store", errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if isTable(op.Path) {
				<-flush // the closed log is still needed at the crash
			}
			return nil
		})))
		l := own(t, s, place7, 1)
		write := func(size int) int {
			require.NoError(t, l.write(apply(place7, documents(0, 1, size)...)))
			_, b := latestLog(t, mem)
			return len(b)
		}
		first, second := write(200), write(200)
		write(block - gap - second - (second - first - 200) - 1)
		_, err := s.db.Load().AsyncFlush()
		require.NoError(t, err)
		write(1)
		require.NoError(t, open(t, "store", mem.CrashClone(vfs.CrashCloneCfg{})).Close())
		close(flush)
		require.NoError(t, s.Close())
	}
}
