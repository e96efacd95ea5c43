package pebblestore

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/testkit/seeded"
	"github.com/droverhq/drover/sharding"
)

// words is a log that tests read.
type words struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (w *words) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.b.Write(b)
}

func (w *words) count(s string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Count(w.b.String(), s)
}

func openTold(fs vfs.FS) (*Store, *words, error) {
	w := &words{}
	s, err := Open(Config{Dir: "store", FS: fs, Logger: slog.New(slog.NewTextHandler(w, nil))})
	if err == nil {
		s.UseNodeLog()
	}
	return s, w, err
}

func content(t *testing.T, fs vfs.FS, name string) []byte {
	f, err := fs.Open(name)
	require.NoError(t, err)
	defer f.Close()
	b, err := io.ReadAll(f)
	require.NoError(t, err)
	return b
}

// flip changes one bit of a file.
func flip(t *testing.T, fs vfs.FS, name string, at int) {
	b := content(t, fs, name)
	b[at] ^= 4
	overwrite(t, fs, name, b)
}

func overwrite(t *testing.T, fs vfs.FS, name string, b []byte) {
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	_, err = f.Write(bytes.Clone(b)) // under the race detector, MemFS scrambles its argument
	require.NoError(t, err)
	require.NoError(t, f.Sync())
	require.NoError(t, f.Close())
}

// files gives those with an ending, the largest last.
func files(t *testing.T, fs vfs.FS, ending string) (out []string) {
	names, err := fs.List("store")
	require.NoError(t, err)
	most := -1
	for _, n := range names {
		if !strings.HasSuffix(n, ending) {
			continue
		}
		n = fs.PathJoin("store", n)
		if size := len(content(t, fs, n)); size > most {
			out, most = append(out, n), size
		} else {
			out = append([]string{n}, out...)
		}
	}
	return out
}

// One bit of the store flips, anywhere. At most the entities fail whose rows lie beside it, and say why. No entity has
// a wrong state, every shard opens, and the store goes on.
func TestFlippedBit(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	const entities, shards = 400, 200
	seed := seeded.Uint64()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	value := func(i int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%x.", i*7919), 40) }
	whole := vfs.NewCrashableMem()
	s := open(t, "store", whole)
	for shard := range shards {
		l := own(t, s, journal.Place{Type: "cart", Shard: sharding.ShardID(shard)}, 1)
		var at journal.Position
		for i := shard; i < entities; i += shards {
			var err error
			at, err = l.Append([]journal.Row{{Entity: fmt.Sprint("e", i), Key: []byte("s"), Value: value(i)}})
			require.NoError(t, err)
		}
		l.Settle(t, at)
		l.Close()
	}
	require.NoError(t, s.Close())
	tables := files(t, whole, ".sst")
	name := tables[len(tables)-1]
	size := len(content(t, whole, name))

	served, refused := 0, 0
	for range 40 {
		fs := whole.CrashClone(vfs.CrashCloneCfg{})
		at := random.IntN(size)
		flip(t, fs, name, at)
		s, log, err := openTold(fs)
		if err != nil { // what the store needs to know itself
			refused++
			require.ErrorIs(t, err, journal.ErrDamaged)
			require.NotContains(t, err.Error(), "\n")
			continue
		}
		served++
		db, failed := s.db.Load(), 0
		for shard := range shards {
			l := own(t, s, journal.Place{Type: "cart", Shard: sharding.ShardID(shard)}, 2)
			for i := shard; i < entities; i += shards {
				id := fmt.Sprint("e", i)
				got, err := l.Rows(t.Context(), 0, id, nil, 0)
				if err != nil {
					failed++
					require.ErrorIs(t, err, journal.ErrDamaged)
					require.ErrorContains(t, err, "cart/"+id+" cannot be read")
					require.NotContains(t, err.Error(), "\n")
					continue
				}
				require.Len(t, got, 1)
				require.Equal(t, value(i), got[0].Value)
			}
			n, err := l.Append([]journal.Row{{Entity: "new", Key: []byte("s"), Value: []byte("x")}})
			require.NoError(t, err)
			l.Settle(t, n)
			l.Close()
		}
		assert.Less(t, failed, entities/4, "bit %d of %d", at, size)
		assert.LessOrEqual(t, log.count("is damaged"), 1)
		assert.Same(t, db, s.db.Load(), "the store has not failed")
		require.NoError(t, s.Close())
	}
	assert.Greater(t, served, refused)
}

// The database finds the damage by itself when it sorts its files. It tries that again, but not at once, and the store
// goes on.
func TestDamageWhileSorting(t *testing.T) {
	fs := vfs.NewMem()
	fill := func(s *Store, epoch int) {
		l := own(t, s, place7, 1)
		var at journal.Position
		for i := range 100 {
			var err error
			key, value := fmt.Append(nil, epoch), fmt.Append(nil, seeded.Perm(100))
			at, err = l.Append([]journal.Row{{Entity: fmt.Sprint("e", i), Key: key, Value: value}})
			require.NoError(t, err)
		}
		l.Settle(t, at)
	}
	s := open(t, "store", fs)
	fill(s, 0)
	require.NoError(t, s.Close())
	tables := files(t, fs, ".sst")
	name := tables[len(tables)-1]
	flip(t, fs, name, len(content(t, fs, name))/2)

	s, log, err := openTold(fs)
	require.NoError(t, err)
	db := s.db.Load()
	for n := 1; db.Metrics().Compact.FailedCount == 0; n++ {
		require.Less(t, n, 20)
		fill(s, n)
		require.NoError(t, db.Flush())
		if n >= 4 {
			require.Eventually(t, func() bool {
				m := db.Metrics()
				return m.Compact.NumInProgress == 0 || m.Compact.FailedCount > 0
			}, patience, poll)
		}
	}
	for n := range 20 {
		fill(s, 100+n)
		require.NoError(t, db.Flush())
	}
	assert.EqualValues(t, 1, db.Metrics().Compact.FailedCount)
	assert.Same(t, db, s.db.Load(), "the store has not failed")
	assert.Equal(t, 1, log.count("level="), "one line")
	require.NoError(t, s.Close())
}

// wanting is a database that always has something to sort.
type wanting struct{ begun atomic.Int32 }

func (*wanting) GetAllowedWithoutPermission() int { return 1 }
func (*wanting) GetWaitingCompaction() (bool, pebble.WaitingCompaction) {
	return true, pebble.WaitingCompaction{}
}

func (w *wanting) Schedule(pebble.CompactionGrantHandle) bool {
	w.begun.Add(1)
	return true
}

func TestSorterWaitsAfterFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, s := &wanting{}, newSorter()
		s.Register(1, db)
		may, turn := s.TrySchedule()
		require.True(t, may)
		may, _ = s.TrySchedule()
		require.False(t, may, "one at a time")
		turn.Done()
		synctest.Wait()
		require.EqualValues(t, 1, db.begun.Load(), "the next one begins as soon as the turn is free")
		s.pause(sortAgain)
		s.Done()
		time.Sleep(sortAgain - 1)
		synctest.Wait()
		require.EqualValues(t, 1, db.begun.Load())
		time.Sleep(time.Nanosecond)
		synctest.Wait()
		require.EqualValues(t, 2, db.begun.Load())
		s.Unregister()
		may, _ = s.TrySchedule()
		require.False(t, may)
	})
}

// The power fails while the store begins new logs and removes old ones. The store opens each time. If a log is missing
// it does not, and says which.
func TestMissingLog(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	fs := vfs.NewCrashableMem()
	s := open(t, "store", fs)
	l := own(t, s, place7, 1)
	missed := 0
	for n := range 30 {
		var last journal.Position
		for range 4 {
			at, err := l.Append([]journal.Row{{Entity: "ada", Key: []byte("n"), Value: make([]byte, 100<<10)}})
			require.NoError(t, err)
			last = at
		}
		if n%2 == 0 {
			l.Settle(t, last)
		}
		durable := l.Durable()
		crashed := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rand.New(rand.NewPCG(uint64(n), 0))})
		if n%10 == 0 {
			for _, name := range files(t, crashed, ".log") {
				without := crashed.CrashClone(vfs.CrashCloneCfg{})
				require.NoError(t, without.Remove(name))
				if _, _, err := openTold(without); err != nil {
					missed++
					require.ErrorIs(t, err, journal.ErrDamaged)
					require.ErrorContains(t, err, without.PathBase(name)+", which has the latest changes")
				}
			}
		}
		again := open(t, "store", crashed)
		require.GreaterOrEqual(t, own(t, again, place7, 1).Durable(), durable)
		require.NoError(t, again.Close())
	}
	assert.GreaterOrEqual(t, missed, 3)
	require.NoError(t, s.Close())
}

// eachMoment has something done before and after each change of the files.
type eachMoment struct {
	vfs.FS
	look func()
}

func (m *eachMoment) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	defer m.look()
	return m.FS.Create(name, c)
}

func (m *eachMoment) Rename(from, to string) error {
	defer m.look()
	return m.FS.Rename(from, to)
}

func (m *eachMoment) Remove(name string) error {
	m.look()
	defer m.look()
	return m.FS.Remove(name)
}

func (m *eachMoment) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	m.look()
	defer m.look()
	return m.FS.ReuseForWrite(from, to, c)
}

// Whenever the power fails, no log is called missing.
func TestNoLogIsMissedInVain(t *testing.T) {
	fs := vfs.NewCrashableMem()
	require.NoError(t, fs.MkdirAll("store", 0o700))
	root, err := fs.OpenDir("")
	require.NoError(t, err)
	require.NoError(t, root.Sync())
	random := rand.New(rand.NewPCG(1, 2))
	moments := 0
	g := newGuard(&eachMoment{fs, func() {
		for range 50 {
			crashed := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: random})
			require.NoError(t, (&logList{note: note{crashed, "store", listFile}}).read())
		}
		moments++
	}}, "store", func() {})
	require.NoError(t, g.logs.read())
	for n := range 5 {
		name := func(n int) string { return fmt.Sprintf("store/%06d.log", n) }
		_, err := g.Create(name(10*n), vfs.WriteCategoryUnspecified)
		require.NoError(t, err)
		_, err = g.Create(name(10*n+1), vfs.WriteCategoryUnspecified)
		require.NoError(t, err)
		_, err = g.ReuseForWrite(name(10*n), name(10*n+2), vfs.WriteCategoryUnspecified)
		require.NoError(t, err)
		require.NoError(t, g.Remove(name(10*n+1)))
	}
	assert.Greater(t, moments, 50)
	require.NoError(t, (&logList{note: note{fs, "store", listFile}}).read())
	require.NoError(t, fs.Remove("store/000042.log"))
	require.ErrorContains(t, (&logList{note: note{fs, "store", listFile}}).read(), "000042.log")
}
