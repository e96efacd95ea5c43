package pebblestore

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"weak"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/internal/testkit/seeded"
)

// failingFS fails the call with a given number and, if persistent, all later ones until it is repaired. It counts the
// open files.
type failingFS struct {
	vfs.FS
	errno      syscall.Errno
	at         int64
	persistent bool

	calls, open atomic.Int64
	repaired    atomic.Bool
	first       atomic.Pointer[errorfs.Op]
	tables      sync.Map // the *failingFile of each table that is open for writing, to its name
}

func (f *failingFS) inject(op errorfs.Op) error {
	if n := f.calls.Add(1); f.repaired.Load() || n < f.at || n > f.at && !f.persistent {
		return nil
	}
	f.first.CompareAndSwap(nil, &op)
	return &os.PathError{Op: "inject", Path: op.Path, Err: f.errno}
}

// GetDiskUsage reports a small disk, which has small memtables: the workload rotates, flushes and compacts.
func (f *failingFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 8 << 20, TotalBytes: 8 << 20}, nil
}

func (f *failingFS) counted(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	f.open.Add(1)
	return &failingFile{file, f}, nil
}

func (f *failingFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.counted(f.FS.Create(name, c))
	if err == nil && isTable(name) {
		f.tables.Store(file, name)
	}
	return file, err
}

// requireRemovedTablesClosed finds the descriptors that keep the space of a removed table. It must run while the store
// is open, since closing the store releases them.
func (f *failingFS) requireRemovedTablesClosed(t *testing.T, disk vfs.FS) {
	require.Eventually(t, func() bool {
		for _, name := range f.tables.Range {
			if _, err := disk.Stat(name.(string)); err != nil {
				return false
			}
		}
		return true
	}, patience, poll, "a removed table is open after %+v", f.first.Load())
}

func (f *failingFS) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	return f.counted(f.FS.Open(name))
}

func (f *failingFS) OpenDir(name string) (vfs.File, error) { return f.counted(f.FS.OpenDir(name)) }

func (f *failingFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.counted(f.FS.ReuseForWrite(from, to, c))
}

type failingFile struct {
	vfs.File
	fs *failingFS
}

// Close releases the file even if it fails, as close(2) does.
func (f *failingFile) Close() error {
	f.fs.open.Add(-1)
	f.fs.tables.Delete(f)
	_ = f.File.Close()
	return f.fs.inject(errorfs.Op{Kind: errorfs.OpFileClose})
}

// SyncData exists because errorfs injects nothing there.
func (f *failingFile) SyncData() error { return f.Sync() }

// faultRun is one run of the workload.
type faultRun struct {
	t    *testing.T
	fs   *failingFS
	s    *Store
	a    *attachment
	logs []*words
	dbs  *sync.Map // weak pointers to the databases that were written to
}

// retry repeats a step until it succeeds. The first failure repairs the disk, after a moment.
func (r *faultRun) retry(step func() error) {
	ticker := time.NewTicker(poll)
	defer ticker.Stop()
	for began := time.Now(); ; <-ticker.C {
		err := step()
		if err == nil {
			return
		}
		require.NotNil(r.t, r.fs.first.Load(), "%v without a fault", err)
		require.Less(r.t, time.Since(began), patience, "%v after %+v", err, r.fs.first.Load())
		if time.Since(began) > 2*firstRetry {
			r.fs.repaired.Store(true)
		}
	}
}

func (r *faultRun) open() {
	r.retry(func() (err error) {
		var log *words
		r.s, log, err = openTold(r.fs)
		require.NotErrorIs(r.t, err, journal.ErrDamaged, "after %+v", r.fs.first.Load())
		r.a, r.logs = nil, append(r.logs, log)
		return err
	})
}

func (r *faultRun) close() {
	_ = r.s.Close() // reports a disk that is failing
	r.s.done.Wait()
}

func (r *faultRun) write(w *replication.Write) {
	r.retry(func() (err error) {
		if r.a == nil {
			if r.a, err = attach(r.s); err != nil {
				r.a = nil
				return err
			}
		}
		if db := r.s.db.Load(); db != nil {
			r.dbs.Store(weak.Make(db.DB), nil)
		}
		if err = r.a.write(w); err != nil {
			r.a = nil
		}
		return err
	})
}

func (r *faultRun) expect(p journal.Place, want []journal.Row) {
	var got []journal.Row
	r.retry(func() (err error) {
		got, _, err = r.s.Piece(p, nil, 1<<30)
		return err
	})
	require.Equal(r.t, len(want), len(got), "after %+v", r.fs.first.Load())
	for i := range want {
		require.True(r.t, bytes.Equal(want[i].Value, got[i].Value), "row %d after %+v", i, r.fs.first.Load())
	}
}

// workload creates a store, fills it as an owner and as a standby, restarts it, and wipes a shard. No write is
// repeated once it is acknowledged.
func (r *faultRun) workload(mem *vfs.MemFS) {
	stop := make(chan struct{})
	var watch sync.WaitGroup
	watch.Go(func() { // a write waits for a full disk instead of failing
		for waited := 0; waited < 20; {
			select {
			case <-stop:
				return
			case <-time.After(firstRetry / 2):
			}
			if r.fs.first.Load() != nil {
				waited++
			}
		}
		r.fs.repaired.Store(true)
	})
	defer watch.Wait()
	defer close(stop)

	docs := documents(0, 16, 15<<10)
	docs[9].Value = bytes.Repeat(docs[9].Value, 3) // takes Pebble's path for large batches
	r.open()
	for i, doc := range docs {
		if i == 12 {
			r.close()
			r.open()
			r.expect(cart(0), docs[:i])
		}
		r.write(apply(cart(0), doc))
		if i%4 == 0 {
			record := []replication.Record{{Mark: replication.Mark{At: 1}, Rows: documents(i, 2, 10)}}
			r.write(&replication.Write{Place: cart(1 + i), Log: record, Head: &replication.Head{}})
		}
	}
	r.write(apply(cart(2), docs[0]))
	r.write(&replication.Write{Place: cart(2), Wipe: true})
	r.expect(cart(0), docs)
	r.retry(func() error { return r.s.Verify(r.t.Context(), cart(0)) })
	r.retry(r.s.Refuses)
	r.fs.requireRemovedTablesClosed(r.t, mem)
	crashed := mem.CrashClone(vfs.CrashCloneCfg{})
	r.close()

	r.s = open(r.t, "store", crashed)
	r.expect(cart(0), docs)
	r.expect(cart(2), nil)
	a, err := attach(r.s)
	require.NoError(r.t, err)
	require.Len(r.t, a.kept, 4)
	r.close()
}

// storeGoroutines returns the stacks of the goroutines that a store or Pebble has started.
func storeGoroutines() (stacks []string) {
	b := make([]byte, 1<<20)
	for stack := range strings.SplitSeq(string(b[:runtime.Stack(b, true)]), "\n\n") {
		if strings.Contains(stack, "pebble") && !strings.Contains(stack, "pebblestore.Test") {
			stacks = append(stacks, stack)
		}
	}
	return stacks
}

// Each file system call of a workload fails in turn, once and persistently. The store recovers when the disk does,
// every acknowledged write survives that and a later power loss, and no file, goroutine or database is left.
// FAULT_STEP=N fails only every Nth call, from a random offset.
func TestEachCallFails(t *testing.T) {
	if testing.Short() {
		t.Skip("runs the workload hundreds of times")
	}
	step, err := strconv.ParseUint(cmp.Or(os.Getenv("FAULT_STEP"), "1"), 10, 16)
	require.NoError(t, err, "FAULT_STEP")
	require.NotZero(t, step, "FAULT_STEP")
	failCalls(t, int64(step))
}

func TestSomeCallsFail(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	failCalls(t, 23)
}

func failCalls(t *testing.T, step int64) {
	before := len(storeGoroutines())
	var dbs sync.Map
	run := func(t *testing.T, at int64, errno syscall.Errno, persistent bool) *faultRun {
		mem := vfs.NewCrashableMem()
		fs := &failingFS{errno: errno, at: at, persistent: persistent}
		fs.FS = errorfs.Wrap(mem, errorfs.InjectorFunc(fs.inject))
		r := &faultRun{t: t, fs: fs, dbs: &dbs}
		r.workload(mem)
		require.Zero(t, fs.open.Load(), "open files after %+v", fs.first.Load())
		for _, log := range r.logs {
			require.Zero(t, log.count("not closed"), "after %+v: %s", fs.first.Load(), &log.b)
		}
		return r
	}
	calls := run(t, 1<<60, 0, false).fs.calls.Load()
	errnos := []syscall.Errno{syscall.EIO, syscall.EMFILE, syscall.EIO, syscall.ENOSPC}
	shift := seeded.N[int64](step * 4)
	t.Logf("%d calls, shift %d", calls, shift)
	var all sync.WaitGroup
	for i, persistent := range []bool{false, false, true, true} { // the runs spend most of their time waiting
		all.Go(func() {
			t.Run(fmt.Sprint("persistent ", persistent), func(t *testing.T) {
				for at := 1 + shift%step + int64(i%2)*step; at <= calls; at += 2 * step {
					run(t, at, errnos[(at/2+shift+int64(i))%4], persistent)
				}
			})
		})
	}
	all.Wait()
	ticker := time.NewTicker(poll)
	defer ticker.Stop()
	for began := time.Now(); len(storeGoroutines()) > before; <-ticker.C {
		require.Less(t, time.Since(began), patience, "left behind: %s", storeGoroutines())
	}
	require.Eventually(t, func() bool {
		runtime.GC()
		for db := range dbs.Range {
			if db.(weak.Pointer[pebble.DB]).Value() != nil {
				return false
			}
		}
		return true
	}, patience, 10*poll, "a database is still in memory")
}
