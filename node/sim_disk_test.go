package node

import (
	"errors"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/internal/testkit/seeded"
)

// simDisk decides how long the syncs of one machine take.
type simDisk struct {
	latency  atomic.Int64                  // the maximum of a sync
	stalled  atomic.Pointer[chan struct{}] // if set, syncs wait until it is closed
	volatile atomic.Bool                   // the store's syncs return without making anything durable
	syncing  chan struct{}                 // gets a value when a sync begins, if somebody waits for one
}

const healthyLatency = 2 * time.Millisecond

func newSimDisk() *simDisk {
	d := &simDisk{syncing: make(chan struct{})}
	d.latency.Store(int64(healthyLatency))
	return d
}

func (d *simDisk) sync() {
	select {
	case d.syncing <- struct{}{}:
	default:
	}
	latency := time.Duration(d.latency.Load())
	bubble.Sleep(latency/4 + seeded.N(latency*3/4))
	if stalled := d.stalled.Load(); stalled != nil {
		<-*stalled
	}
}

func (d *simDisk) stall() (resume func()) {
	stalled := make(chan struct{})
	d.stalled.Store(&stalled)
	return func() {
		d.stalled.Store(nil)
		close(stalled)
	}
}

// slowFS delays the syncs of Pebble's write-ahead log, which commits wait for. Pebble holds a mutex while it syncs
// other files, opens or closes, and a delay there would stop virtual time.
type slowFS struct {
	vfs.FS
	delay    func()
	volatile *atomic.Bool
}

func (fs slowFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	return fs.wrap(name, f), err
}

func (fs slowFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(from, to, c)
	return fs.wrap(to, f), err
}

func (fs slowFS) wrap(name string, f vfs.File) vfs.File {
	if f == nil || !strings.HasSuffix(name, ".log") {
		return f
	}
	return slowFile{f, fs}
}

type slowFile struct {
	vfs.File
	fs slowFS
}

func (f slowFile) Sync() error {
	if !closingLog() {
		f.fs.delay()
	}
	if f.fs.volatile.Load() {
		return nil
	}
	return f.File.Sync()
}

// closingLog reports whether the caller is closing a write-ahead log. Pebble then holds the mutex of its commits, for
// which the store's writer waits if an erasure has asked for the flush.
func closingLog() bool {
	var callers [16]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])])
	for {
		frame, more := frames.Next()
		if closing := strings.HasSuffix(frame.Function, "(*LogWriter).closeInternal"); closing || !more {
			return closing
		}
	}
}

func (f slowFile) SyncData() error { return f.Sync() }

// newStoreFS returns a file system in which dir exists, and survives a power loss.
func newStoreFS(dir string) (*vfs.MemFS, error) {
	fs := vfs.NewCrashableMem()
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	for ; ; dir = fs.PathDir(dir) {
		d, err := fs.OpenDir(dir)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(d.Sync(), d.Close()); err != nil || dir == fs.PathDir(dir) {
			return fs, err
		}
	}
}

// imageAfterKill returns the store's files as a killed process leaves them: with all that it has written.
func imageAfterKill(from *vfs.MemFS, dataDir string) (*vfs.MemFS, error) {
	to, err := newStoreFS(dataDir)
	if err == nil {
		_, err = vfs.Clone(from, to, dataDir, dataDir, vfs.CloneSync)
	}
	return to, err
}

// imageAfterPowerLoss returns the store's files with what was synced, and perhaps some blocks that were not.
func imageAfterPowerLoss(from *vfs.MemFS, r *rand.Rand) *vfs.MemFS {
	return from.CrashClone(vfs.CrashCloneCfg{
		UnsyncedDataPercent: 50 * r.IntN(2),
		RNG:                 rand.New(rand.NewPCG(r.Uint64(), 0)),
	})
}
