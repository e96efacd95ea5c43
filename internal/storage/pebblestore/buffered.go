package pebblestore

import (
	"bufio"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const tableBufferSize = 256 << 10

// bufferedTable writes a table in large pieces, where Pebble would make a system call for each 4 KiB. Pebble syncs a
// table before it uses it, and removes one that it closes without a sync, so Close need not write the rest.
type bufferedTable struct {
	vfs.File
	w *bufio.Writer
}

func newBufferedTable(f vfs.File) *bufferedTable {
	return &bufferedTable{f, bufio.NewWriterSize(f, tableBufferSize)}
}

func (f *bufferedTable) Write(b []byte) (int, error) { return f.w.Write(b) }

// flush closes the file if it fails, because Pebble does not close one whose sync fails. The table is lost by then: the
// buffer repeats its error. A guarded file may be closed twice.
func (f *bufferedTable) flush() error {
	err := f.w.Flush()
	if err != nil {
		_ = f.Close() // the guard reports its error
	}
	return err
}

func (f *bufferedTable) Sync() error {
	if err := f.flush(); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *bufferedTable) SyncData() error {
	if err := f.flush(); err != nil {
		return err
	}
	return f.File.SyncData()
}

// SyncTo never reports that the whole file is durable, since the buffer is not.
func (f *bufferedTable) SyncTo(n int64) (whole bool, err error) {
	_, err = f.File.SyncTo(n)
	return false, err
}
