package pebblestore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/droverhq/drover/internal/storage/journal"
)

// guard is the file system of one database.
//
// Pebble cannot recover from a failed change to its write-ahead log, manifest or directory. It calls Fatalf or panics,
// often with its locks held, and can then not be closed. So Pebble never sees such an error. The first one shuts the
// guard: from then on, every change is discarded and reported as done, and no file can be opened. The files stay as a
// crash at that moment would have left them, Pebble closes normally, and a new database opens them.
//
// A successful call of Pebble therefore proves nothing by itself: it is durable only if err returns nil afterwards.
//
// A write that finds the disk full waits for room instead. The guard also detects a missing log, a corrupt log
// and a damaged manifest: see logs.go, wal.go and manifest.go.
type guard struct {
	vfs.FS
	full      func()          // is called when a write begins to wait
	closing   <-chan struct{} // ends that wait
	scarce    func() bool     // says that compactions must leave the remaining room to writes
	logs      *logList
	synced    note
	wal       walCheck
	files     sync.Map // the open ones, as *guarded
	recycling recycling

	changing sync.RWMutex // held for reading during each change
	shuts    sync.Once
	shut     chan struct{}
	why      error // set before shut is closed

	// patient is set once the database is open: until then a full disk is an error.
	patient atomic.Bool
	waiting atomic.Int32 // writes that wait for room
	// cancelCompactions is set before Pebble's Close, which would wait for them.
	cancelCompactions atomic.Bool
}

// roomEvery is how often a write that waits for room tries again.
const roomEvery = 100 * time.Millisecond

var errShut = fmt.Errorf("%w: the store is being reopened", journal.ErrUnavailable)

func newGuard(fs vfs.FS, dir string, full func()) *guard {
	return &guard{
		FS:     fs,
		full:   full,
		logs:   &logList{note: note{fs, dir, listFile}},
		synced: note{fs, dir, syncedFile},
		wal:    walCheck{ends: map[uint32]int{}},
		shut:   make(chan struct{}),
	}
}

// check looks for the damage that the database would overlook. It comes before the database is opened.
func (g *guard) check() error {
	if err := cmp.Or(g.logs.read(), g.readSalt()); err != nil {
		return err
	}
	return g.checkManifest()
}

// fail shuts the guard, unless why is nil. It never blocks.
func (g *guard) fail(why error) {
	if why != nil {
		g.shuts.Do(func() {
			g.why = brief{why}
			close(g.shut)
		})
	}
}

// err returns why the guard is shut, or nil.
func (g *guard) err() error {
	select {
	case <-g.shut:
		return g.why
	default:
		return nil
	}
}

// drain waits for the changes that began before the guard was shut. That takes as long as the disk hangs.
func (g *guard) drain() {
	g.changing.Lock()
	defer g.changing.Unlock()
}

// closeFiles closes the files that Pebble leaves open when it fails to open a database.
func (g *guard) closeFiles() {
	for f := range g.files.Range {
		_ = f.(*guarded).Close() // returns nil
	}
}

// isFull says that something waits for room.
func (g *guard) isFull() bool { return g.waiting.Load() > 0 }

func noRoom(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// try makes a change, unless the guard is shut.
func (g *guard) try(do func() error) error {
	g.changing.RLock()
	defer g.changing.RUnlock()
	if g.err() != nil {
		return nil
	}
	return do()
}

// once makes a change, and shuts the guard if it fails.
func (g *guard) once(do func() error) { g.fail(g.try(do)) }

// change is once for a change that needs room. It retries while the disk is full.
func (g *guard) change(do func() error) {
	err := g.try(do)
	if noRoom(err) && g.patient.Load() {
		g.waiting.Add(1)
		defer g.waiting.Add(-1)
		g.full()
		for noRoom(err) {
			select {
			case <-time.After(roomEvery):
				err = g.try(do)
			case <-g.closing:
				g.fail(err)
				return
			}
		}
	}
	g.fail(err)
}

// file opens a file for changes. If that fails, the guard is shut and the file is a placeholder.
func (g *guard) file(open func() (vfs.File, error)) *guarded {
	var file vfs.File
	g.change(func() error {
		f, err := open()
		if err == nil {
			file = f
		}
		return err
	})
	if file == nil {
		file = vfs.NewMemFile(nil)
	}
	return g.track(&guarded{File: file})
}

func (g *guard) track(f *guarded) *guarded {
	f.g = g
	g.files.Store(f, nil)
	return f
}

// Create implements vfs.FS, as do the following.
func (g *guard) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f := g.file(func() (vfs.File, error) { return g.FS.Create(name, c) })
	if base := g.PathBase(name); isManifest(base) {
		return &manifest{File: f, g: g, name: base}, nil
	}
	if c == "pebble-compaction" {
		return newBufferedTable(&output{guarded: f}), nil
	}
	if isTable(name) {
		return newBufferedTable(f), nil
	}
	return g.listed(name, f), nil
}

func isTable(name string) bool { return strings.HasSuffix(name, ".sst") }

// Open opens a file for reading. Pebble passes errors from tables on to its callers, unless the table is missing.
func (g *guard) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	if g.err() != nil {
		return nil, errShut
	}
	if isLog(name) {
		b, err := g.replay(name)
		if g.fail(err); err != nil {
			return nil, err
		}
		return vfs.NewMemFile(b), nil
	}
	f, err := g.FS.Open(name, o...)
	switch {
	case err == nil:
		if isTable(name) {
			f = checkedTable{f}
		}
		return g.track(&guarded{File: f, readOnly: true}), nil
	case g.err() != nil: // the next database may have removed the file
		return nil, errShut
	case isTable(name) && errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%w: %s is missing", pebble.ErrCorruption, name)
	}
	return nil, err
}

// Stat shuts the guard on an I/O error, which Pebble would report as a missing file.
func (g *guard) Stat(name string) (vfs.FileInfo, error) {
	info, err := g.FS.Stat(name)
	if !errors.Is(err, fs.ErrNotExist) {
		g.fail(err)
	}
	return info, err
}

// List hides its error too: pebble.Open lists the directory after it has started goroutines, and would abandon them.
func (g *guard) List(dir string) ([]string, error) {
	names, err := g.FS.List(dir)
	g.fail(err)
	return names, nil
}

// OpenReadWrite opens a file to change it.
func (g *guard) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return g.file(func() (vfs.File, error) { return g.FS.OpenReadWrite(name, c, o...) }), nil
}

// OpenDir opens a directory to sync it.
func (g *guard) OpenDir(name string) (vfs.File, error) {
	return g.file(func() (vfs.File, error) { return g.FS.OpenDir(name) }), nil
}

// ReuseForWrite renames a file and opens it.
func (g *guard) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	g.recycling.mu.Lock()
	defer g.recycling.mu.Unlock()
	if logNumber(g.PathBase(from)) <= g.recycling.retired {
		_ = g.Remove(from) // the erasure removes it too, and reports a failure
		return g.Create(to, c)
	}
	g.once(func() error { return g.logs.take(from) })
	return g.listed(to, g.file(func() (vfs.File, error) { return g.FS.ReuseForWrite(from, to, c) })), nil
}

// listed puts a new file on the list, if it is a log.
func (g *guard) listed(name string, f *guarded) vfs.File {
	if !isLog(name) {
		return f
	}
	g.once(func() error { return g.logs.put(name) })
	g.recycling.latest.Store(logNumber(g.PathBase(name)))
	return &logFile{File: f, check: &g.wal, number: logNumber(g.PathBase(name))}
}

// Link gives a file a second name.
func (g *guard) Link(from, to string) error {
	g.change(func() error { return g.FS.Link(from, to) })
	return nil
}

// Rename gives a file another name.
func (g *guard) Rename(from, to string) error {
	g.change(func() error { return g.FS.Rename(from, to) })
	return nil
}

// MkdirAll makes a directory.
func (g *guard) MkdirAll(dir string, perm os.FileMode) error {
	g.change(func() error { return g.FS.MkdirAll(dir, perm) })
	return nil
}

// Remove removes a file. Reopening does not help with one that is gone or protected, and Pebble tolerates both.
func (g *guard) Remove(name string) error {
	// Pebble removes a marker before it syncs the new one, so a power loss could leave neither.
	if strings.HasPrefix(g.PathBase(name), "marker.") {
		g.once(g.synced.syncDir)
	}
	g.once(func() error { return g.logs.take(name) })
	err := g.try(func() error { return g.FS.Remove(name) })
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return err
	}
	g.fail(err)
	return nil
}

// RemoveAll removes a directory.
func (g *guard) RemoveAll(name string) error {
	g.once(func() error { return g.FS.RemoveAll(name) })
	return nil
}

// Lock does nothing: the Store holds the lock, across all its databases.
func (g *guard) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// Unwrap gives the file system below.
func (g *guard) Unwrap() vfs.FS { return g.FS }
