package pebblestore

import (
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// guarded is a file of a guard.
type guarded struct {
	vfs.File
	g        *guard
	readOnly bool
}

// Write writes all of b, however often it has to wait for room.
func (f *guarded) Write(b []byte) (int, error) {
	n := 0
	f.g.change(func() error {
		some, err := f.File.Write(b[n:])
		n += some
		return err
	})
	return len(b), nil
}

// WriteAt writes all of b at a place, likewise.
func (f *guarded) WriteAt(b []byte, at int64) (int, error) {
	n := 0
	f.g.change(func() error {
		some, err := f.File.WriteAt(b[n:], at+int64(n))
		n += some
		return err
	})
	return len(b), nil
}

// Preallocate is only a hint, and Pebble ignores its error.
func (f *guarded) Preallocate(at, length int64) error {
	return f.g.try(func() error { return f.File.Preallocate(at, length) })
}

// Sync is never retried, even on a full disk: the kernel may have dropped what was written.
func (f *guarded) Sync() error {
	f.g.once(f.File.Sync)
	return nil
}

// SyncData makes the contents durable.
func (f *guarded) SyncData() error {
	f.g.once(f.File.SyncData)
	return nil
}

// SyncTo begins to make a part durable.
func (f *guarded) SyncTo(n int64) (whole bool, _ error) {
	f.g.once(func() (err error) {
		whole, err = f.File.SyncTo(n)
		return err
	})
	return whole, nil
}

// Stat is called on a recycled log, where an error would make Pebble panic.
func (f *guarded) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	if err == nil || f.readOnly {
		return info, err
	}
	f.g.fail(err)
	return vfs.NewMemFile(nil).Stat()
}

// Close closes the file, also if the guard is shut.
func (f *guarded) Close() error {
	if _, open := f.g.files.LoadAndDelete(f); open {
		if err := f.File.Close(); !f.readOnly {
			f.g.fail(err)
		}
	}
	return nil
}

// output is a table that a compaction writes. It fails on a full disk instead of waiting: Pebble then removes the
// compaction's files, which frees room for the deletes that end the shortage.
type output struct {
	*guarded
	unchecked int // bytes
}

// checkEvery is how many bytes a compaction writes between two looks at the free space.
const checkEvery = 256 << 10

// Write implements vfs.File.
func (f *output) Write(b []byte) (int, error) {
	if f.g.cancelCompactions.Load() {
		return 0, pebble.ErrCancelledCompaction
	}
	err := f.g.try(func() error {
		if f.unchecked += len(b); f.unchecked >= checkEvery {
			if f.unchecked = 0; f.g.scarce() {
				return syscall.ENOSPC
			}
		}
		_, err := f.File.Write(b)
		return err
	})
	if noRoom(err) {
		return 0, err
	}
	f.g.fail(err)
	return len(b), nil
}
