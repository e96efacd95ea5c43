package pebblestore

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/testkit/seeded"
)

const (
	patience = 30 * time.Second
	poll     = time.Millisecond
)

func open(t testing.TB, dir string, fs vfs.FS) *Store {
	s, err := Open(Config{Dir: dir, FS: fs, Logger: slog.New(slog.NewTextHandler(io.Discard, nil))})
	require.NoError(t, err)
	s.UseNodeLog()
	return s
}

// The store works in a directory of the machine, and knows itself again.
func TestIdentity(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir+"/store", nil)
	require.NoError(t, s.Close())
	again := open(t, dir+"/store", nil)
	assert.Equal(t, s.ID(), again.ID())
	assert.False(t, s.ID().IsZero())
	require.NoError(t, again.Close())
	other := open(t, dir+"/other", nil)
	assert.NotEqual(t, s.ID(), other.ID())
	require.NoError(t, other.Close())
}

var place7 = journal.Place{Type: "cart", Shard: 7}

func rows(n int) []journal.Row {
	return []journal.Row{{Entity: fmt.Sprint("e", n%10), Key: []byte("n"), Value: []byte(fmt.Sprint(n))}}
}

// The machine loses power at any moment: what was told to be durable is there, and of the rest a first part, in order.
func TestPowerLoss(t *testing.T) {
	seed := seeded.Uint64()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	for range 20 {
		fs := vfs.NewCrashableMem()
		s := open(t, "store", fs)
		l := own(t, s, place7, 3)
		appends := 1 + random.IntN(400)
		for n := range appends {
			_, err := l.Append(rows(n + 1))
			require.NoError(t, err)
		}
		durable := l.Durable()
		crashed := fs.CrashClone(vfs.CrashCloneCfg{
			UnsyncedDataPercent: random.IntN(101),
			RNG:                 random,
		})
		require.NoError(t, s.Close())

		s = open(t, "store", crashed)
		l = own(t, s, place7, 3)
		end := l.Durable()
		require.GreaterOrEqual(t, end, durable)
		require.LessOrEqual(t, end, journal.Position(appends))
		for e := range 10 {
			want := ""
			for n := 1; n <= int(end); n++ {
				if n%10 == e {
					want = fmt.Sprint(n)
				}
			}
			got, err := l.Rows(t.Context(), 0, fmt.Sprint("e", e), nil, 0)
			require.NoError(t, err)
			if want == "" {
				require.Empty(t, got)
				continue
			}
			require.Len(t, got, 1)
			require.Equal(t, want, string(got[0].Value), "after %d of %d", end, appends)
		}
		require.NoError(t, s.Close())
	}
}

// faulty is a file system whose writes or syncs fail on demand.
type faulty struct {
	vfs.FS
	write, sync atomic.Pointer[error]
	free        atomic.Uint64
	hang        sync.RWMutex
}

func newFaulty() *faulty {
	f := &faulty{FS: vfs.NewMem()}
	f.free.Store(1 << 40)
	return f
}

func (f *faulty) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: f.free.Load(), TotalBytes: 1 << 40}, nil
}

func (f *faulty) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, c)
	return &faultyFile{file, f}, err
}

func (f *faulty) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.ReuseForWrite(from, to, c)
	return &faultyFile{file, f}, err
}

func (f *faulty) Unwrap() vfs.FS { return f.FS }

type faultyFile struct {
	vfs.File
	f *faulty
}

func (f *faultyFile) Write(b []byte) (int, error) {
	if err := f.f.write.Load(); err != nil {
		n, _ := f.File.Write(b[:len(b)/2]) // as a disk does that has a little room left
		return n, *err
	}
	return f.File.Write(b)
}

func (f *faultyFile) Sync() error     { return f.synced(f.File.Sync) }
func (f *faultyFile) SyncData() error { return f.synced(f.File.SyncData) }

func (f *faultyFile) synced(sync func() error) error {
	f.f.hang.RLock()
	defer f.f.hang.RUnlock()
	if err := f.f.sync.Load(); err != nil {
		return *err
	}
	return sync()
}

func fails(err error) *error { return &err }

// A disk fills up in the middle of an append. New changes are refused at once, by cause; reads go on; and when there is
// room everything does, with nothing lost.
func TestFullDisk(t *testing.T) {
	fs := newFaulty()
	s := open(t, "store", fs)
	l := own(t, s, place7, 1)
	at, err := l.Append(rows(1))
	require.NoError(t, err)
	l.Settle(t, at)

	fs.write.Store(fails(&os.PathError{Op: "write", Path: "x", Err: syscall.ENOSPC}))
	under, err := l.Append(rows(2))
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		_, err = l.Append(rows(3))
		return err != nil
	}, patience, poll)
	require.ErrorIs(t, err, journal.ErrUnavailable)
	require.ErrorContains(t, err, "the disk of data_dir is full: free 129 MiB at least")
	got, err := l.Rows(t.Context(), 0, "e1", nil, 0)
	require.NoError(t, err)
	assert.Len(t, got, 1)
	assert.Equal(t, at, l.Durable())

	fs.write.Store(nil)
	l.Settle(t, under)
	require.Eventually(t, func() bool {
		at, err = l.Append(rows(4))
		return err == nil
	}, patience, poll)
	l.Settle(t, at)
	require.NoError(t, s.Close())
	s = open(t, "store", fs)
	l = own(t, s, place7, 1)
	assert.Equal(t, at, l.Durable())
	require.NoError(t, s.Close())
}

// A store is closed on a full disk, whether a write has met that before or not. It says why, and keeps what it had.
func TestClosedOnAFullDisk(t *testing.T) {
	for _, known := range []bool{true, false} {
		t.Run(fmt.Sprint("known ", known), func(t *testing.T) {
			fs := newFaulty()
			s := open(t, "store", fs)
			l := own(t, s, place7, 1)
			at, err := l.Append(rows(1))
			require.NoError(t, err)
			l.Settle(t, at)
			fs.write.Store(fails(&os.PathError{Op: "write", Path: "x", Err: syscall.ENOSPC}))
			if known {
				_, err = l.Append(rows(2))
				require.NoError(t, err)
				require.Eventually(t, func() bool { return s.Refuses() != nil }, patience, poll)
			}
			require.ErrorIs(t, s.Close(), journal.ErrDiskFull)
			s.done.Wait()

			fs.write.Store(nil)
			require.Eventually(t, func() bool { // once the lock is free
				again, err := Open(s.cfg)
				if err == nil {
					s = again
				}
				return err == nil
			}, patience, poll)
			assert.Equal(t, at, own(t, s, place7, 1).Durable())
			require.NoError(t, s.Close())
		})
	}
}

// The disk fails under the last writes of a store. The process goes on.
func TestClosedOnAFailingDisk(t *testing.T) {
	fs := newFaulty()
	s := open(t, "store", fs)
	fs.write.Store(fails(&os.PathError{Op: "write", Path: "x", Err: syscall.EIO}))
	require.NoError(t, s.Close())
}

// The store stops before the disk is full, since the database needs room to make room.
func TestReserve(t *testing.T) {
	fs := newFaulty()
	s := open(t, "store", fs)
	l := own(t, s, place7, 1)
	fs.free.Store(mostReserve - 1)
	var err error
	require.Eventually(t, func() bool {
		_, err = l.Append(rows(2))
		return errors.Is(err, journal.ErrUnavailable)
	}, patience, poll)
	fs.free.Store(mostReserve)
	require.Eventually(t, func() bool {
		_, err = l.Append(rows(3))
		return err == nil
	}, patience, poll)
	require.NoError(t, s.Close())
}

// A disk fails: nobody is told that anything since is durable, every log ends, and the store comes back by itself with
// all that it had acknowledged. What the former database still does changes nothing.
func TestFailingDisk(t *testing.T) {
	fs := newFaulty()
	s := open(t, "store", fs)
	l := own(t, s, place7, 1)
	at, err := l.Append(rows(1))
	require.NoError(t, err)
	l.Settle(t, at)

	fs.sync.Store(fails(&os.PathError{Op: "sync", Path: "x", Err: syscall.EIO}))
	require.ErrorIs(t, l.write(apply(place7, rows(2)...)), journal.ErrLost)
	assert.Equal(t, at, l.Durable())
	_, err = l.Rows(t.Context(), 0, "e1", nil, 0)
	require.ErrorIs(t, err, journal.ErrLost)
	_, err = s.Open(t.Context(), place7, 2)
	require.ErrorIs(t, err, journal.ErrUnavailable)
	require.ErrorContains(t, err, "input/output error")

	fs.sync.Store(nil)
	require.Eventually(t, func() bool {
		again, err := s.Open(t.Context(), place7, 2)
		if err == nil {
			again.Close()
		}
		return err == nil
	}, patience, 10*poll)
	l = own(t, s, place7, 2)
	got, err := l.Rows(t.Context(), 0, "e1", nil, 0)
	require.NoError(t, err)
	require.Len(t, got, 1)
	at, err = l.Append(rows(5))
	require.NoError(t, err)
	l.Settle(t, at)
	require.NoError(t, s.Close())
}

// An older release, or another one, does not touch what it can not read.
func TestNewerFormat(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, "store", fs)
	is, err := read(s.db.Load().DB, []byte{keyStore})
	require.NoError(t, err)
	is[0] = formatOfLog + 1
	require.NoError(t, s.db.Load().Set([]byte{keyStore}, is, nil))
	require.NoError(t, s.Close())
	_, err = Open(Config{Dir: "store", FS: fs, Logger: slog.Default()})
	require.ErrorContains(t, err, `the store in "store": its format has version 5, and this release reads up to `+
		"version 4: start the release that wrote it")

	// A later release of the database itself has written the files.
	fs = vfs.NewMem()
	require.NoError(t, open(t, "store", fs).Close())
	files, err := fs.List("store")
	require.NoError(t, err)
	for _, name := range files {
		if strings.HasPrefix(name, "marker.format-version.") {
			require.NoError(t, fs.Rename("store/"+name, "store/marker.format-version.000999.999"))
		}
	}
	_, err = Open(Config{Dir: "store", FS: fs, Logger: slog.Default()})
	require.ErrorContains(t, err, "format major version 999: start the release that wrote it")
}
