package embedded

import (
	"errors"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// guard is the file system of one database. It does three things that the database can not do by itself.
//
// A write that finds the disk full waits until there is room: the database would otherwise end the process. Meanwhile
// isFull says so, and the store takes no more records.
//
// After a real error the database is given up, and another is opened over the same files. The former one has
// goroutines that nobody can end, so its guard is shut: whatever it still wants to change fails.
//
// It notices that a log is missing, or the manifest damaged: see logs.go and manifest.go.
type guard struct {
	vfs.FS
	full   func() // is called when a write begins to wait
	logs   *logList
	synced note

	mu     sync.RWMutex // held for reading while something is changed
	isShut bool
	shut   chan struct{}
	shuts  sync.Once // the database may fail while the store is closed

	// patient is set once the database is open: until then a full disk is an error, and whoever opens it says so.
	patient atomic.Bool
	waiting atomic.Int32 // writes that wait for room
	// instead hears of a failure while the database must not. The database's call then never returns.
	instead atomic.Pointer[func(error)]
}

// roomEvery is how often a write that waits for room tries again.
const roomEvery = 100 * time.Millisecond

var errShut = errors.New("the database has been given up")

func newGuard(fs vfs.FS, dir string, full func()) *guard {
	return &guard{
		FS:     fs,
		full:   full,
		logs:   &logList{note: note{fs, dir, listFile}},
		synced: note{fs, dir, syncedFile},
		shut:   make(chan struct{}),
	}
}

// check looks for the damage that the database would overlook. It comes before the database is opened.
func (g *guard) check() error {
	if err := g.logs.read(); err != nil {
		return err
	}
	return g.checkManifest()
}

// close has everything fail from now on. It waits for what is under way, which may take as long as the disk hangs.
func (g *guard) close() {
	g.shuts.Do(func() { close(g.shut) })
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isShut = true
}

func (g *guard) isClosed() bool {
	select {
	case <-g.shut:
		return true
	default:
		return false
	}
}

// isFull says that something waits for room.
func (g *guard) isFull() bool { return g.waiting.Load() > 0 }

func noRoom(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// change does something that needs room, again and again until there is some.
func (g *guard) change(do func() error) error {
	err := g.once(do)
	if !noRoom(err) || !g.patient.Load() {
		return err
	}
	g.waiting.Add(1)
	defer g.waiting.Add(-1)
	g.full()
	for noRoom(err) {
		select {
		case <-time.After(roomEvery):
			err = g.once(do)
		case <-g.shut:
			return g.tell(errShut)
		}
	}
	return err
}

// tell gives an error to the database, unless that would end the process.
func (g *guard) tell(err error) error {
	if fail := g.instead.Load(); fail != nil && (errors.Is(err, errShut) || errors.Is(err, syscall.EIO)) {
		(*fail)(err)
		select {}
	}
	return err
}

func (g *guard) once(do func() error) error { return g.tell(g.unlessShut(do)) }

func (g *guard) unlessShut(do func() error) error {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if g.isShut {
		return errShut
	}
	return do()
}

func (g *guard) file(open func() (vfs.File, error)) (f vfs.File, err error) {
	err = g.change(func() (err error) {
		f, err = open()
		return err
	})
	if err != nil {
		return nil, err
	}
	return &guarded{File: f, g: g}, nil
}

// Create implements vfs.FS, as do the following.
func (g *guard) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := g.file(func() (vfs.File, error) { return g.FS.Create(name, c) })
	if base := g.PathBase(name); err == nil && isManifest(base) {
		return &manifest{File: f, g: g, name: base}, nil
	}
	return g.listed(name, f, err)
}

// OpenReadWrite opens a file to change it.
func (g *guard) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return g.file(func() (vfs.File, error) { return g.FS.OpenReadWrite(name, c, o...) })
}

// OpenDir opens a directory to sync it.
func (g *guard) OpenDir(name string) (vfs.File, error) {
	return g.file(func() (vfs.File, error) { return g.FS.OpenDir(name) })
}

// ReuseForWrite renames a file and opens it.
func (g *guard) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := g.once(func() error { return g.logs.take(from) }); err != nil {
		return nil, err
	}
	f, err := g.file(func() (vfs.File, error) { return g.FS.ReuseForWrite(from, to, c) })
	return g.listed(to, f, err)
}

// listed puts a new file on the list, if it is a log.
func (g *guard) listed(name string, f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	if err := g.once(func() error { return g.logs.put(name) }); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Link gives a file a second name.
func (g *guard) Link(from, to string) error {
	return g.change(func() error { return g.FS.Link(from, to) })
}

// Rename gives a file another name.
func (g *guard) Rename(from, to string) error {
	return g.change(func() error { return g.FS.Rename(from, to) })
}

// MkdirAll makes a directory.
func (g *guard) MkdirAll(dir string, perm os.FileMode) error {
	return g.change(func() error { return g.FS.MkdirAll(dir, perm) })
}

// Remove removes a file.
func (g *guard) Remove(name string) error {
	return g.once(func() error {
		if err := g.logs.take(name); err != nil {
			return err
		}
		return g.FS.Remove(name)
	})
}

// RemoveAll removes a directory.
func (g *guard) RemoveAll(name string) error {
	return g.once(func() error { return g.FS.RemoveAll(name) })
}

// Lock does nothing: data_dir is locked as a whole, and a database that was given up would never unlock.
func (g *guard) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// Unwrap gives the file system below.
func (g *guard) Unwrap() vfs.FS { return g.FS }

type guarded struct {
	vfs.File
	g *guard
}

// Write writes all of b, however often it has to wait for room.
func (f *guarded) Write(b []byte) (n int, err error) {
	err = f.g.change(func() error {
		some, err := f.File.Write(b[n:])
		n += some
		return err
	})
	return n, err
}

// WriteAt writes all of b at a place, likewise.
func (f *guarded) WriteAt(b []byte, at int64) (n int, err error) {
	err = f.g.change(func() error {
		some, err := f.File.WriteAt(b[n:], at+int64(n))
		n += some
		return err
	})
	return n, err
}

// Sync makes the file durable. A disk that finds itself full only now may have dropped what was written: that is a
// real error, and nothing is tried again.
func (f *guarded) Sync() error { return f.g.once(f.File.Sync) }

// SyncData makes the contents durable.
func (f *guarded) SyncData() error { return f.g.once(f.File.SyncData) }

// SyncTo begins to make a part durable.
func (f *guarded) SyncTo(n int64) (whole bool, err error) {
	err = f.g.once(func() (err error) {
		whole, err = f.File.SyncTo(n)
		return err
	})
	return whole, err
}
