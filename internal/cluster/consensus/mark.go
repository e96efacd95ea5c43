package consensus

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/droverhq/drover/internal/base/datadir"
)

// The mark says how far the log went. It is written after the entries that it speaks of, so it never promises too
// much, and beside them, so nothing waits for it. It lags behind by markEvery while the log grows, and by nothing
// after an orderly end.
//
// It speaks of one file, in which entries are only ever appended. Where entries are replaced, or go because a snapshot
// covers them, the log goes on in a new file, and its index says where the old one ends. So the mark need not be taken
// back before that, and an older release, which knows of no mark, may write to the log in between.

// mark is what the mark's file holds; the zero mark promises nothing.
type mark struct {
	file  uint64 // ID of the log's file
	entry uint64 // the newest in it
	size  int64  // of the file
}

const (
	markName   = "mark"     // in the log's directory
	markCopy   = "wal.mark" // beside it
	markEvery  = time.Second
	markFormat = "file %016x entry %020d size %020d"
)

// errNoMark says that a mark's file is there and has no mark that was written whole.
var errNoMark = errors.New("it is damaged")

// readMark reads one file of the mark. The zero mark comes with the reason.
func readMark(path string) (mark, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return mark{}, err
	}
	var m mark
	if _, err := fmt.Sscanf(string(b), markFormat, &m.file, &m.entry, &m.size); err != nil || m.String() != string(b) {
		return mark{}, errNoMark
	}
	return m, nil
}

// marks are the files of the mark.
type marks []string

// read returns the newest mark that is left, and an error for each file that has lost its own. None at all is no loss:
// the first releases wrote none.
func (f marks) read() (newest mark, lost error) {
	none := 0
	for _, path := range f {
		m, err := readMark(path)
		if errors.Is(err, fs.ErrNotExist) {
			none++
		}
		if err != nil {
			lost = errors.Join(lost, fmt.Errorf("%s: %w", path, err))
		} else if m.file > newest.file || m.file == newest.file && m.entry >= newest.entry {
			newest = m
		}
	}
	if none == len(f) {
		return mark{}, nil
	}
	return newest, lost
}

// write writes each file, even if another one cannot be written.
func (f marks) write(m mark) (err error) {
	for _, path := range f {
		err = errors.Join(err, writeMark(path, m))
	}
	return err
}

// String is the mark's file: always of the same length, and less than a disk writes at once.
func (m mark) String() string {
	s := fmt.Sprintf(markFormat, m.file, m.entry, m.size)
	return fmt.Sprintf("%s sum %08x\n", s, crc32.ChecksumIEEE([]byte(s)))
}

// writeMark overwrites the mark in its place, for which a full disk has room.
func writeMark(path string, m mark) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	isNew := errors.Is(err, fs.ErrNotExist)
	if isNew {
		f, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	}
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte(m.String()), 0)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil || !isNew {
		return err
	}
	return datadir.SyncDir(filepath.Dir(path))
}

// marker writes the mark in a goroutine of its own.
type marker struct {
	dir   string
	write func(mark) error
	note  func(error) // told of each outcome

	grown chan struct{} // full: newest is not written yet
	ended chan struct{} // closed by end
	done  chan struct{} // closed when the goroutine has ended

	mu     sync.Mutex
	file   types.SegmentInfo
	newest uint64
}

func newMarker(dir string, write func(mark) error, note func(error)) *marker {
	m := &marker{
		dir:   dir,
		write: write,
		note:  note,
		grown: make(chan struct{}, 1),
		ended: make(chan struct{}),
		done:  make(chan struct{}),
	}
	go m.run()
	return m
}

// stored says that an entry, the newest of a file, is on disk. It never waits for the disk.
func (m *marker) stored(file types.SegmentInfo, newest uint64) {
	m.mu.Lock()
	m.file, m.newest = file, newest
	m.mu.Unlock()
	select {
	case m.grown <- struct{}{}:
	default:
	}
}

func (m *marker) run() {
	defer close(m.done)
	for {
		select {
		case <-m.grown:
			m.note(m.update())
		case <-m.ended:
			select {
			case <-m.grown:
				m.note(m.update())
			default:
			}
			return
		}
		select {
		case <-time.After(markEvery):
		case <-m.ended:
		}
	}
}

func (m *marker) update() error {
	m.mu.Lock()
	file, newest := m.file, m.newest
	m.mu.Unlock()
	info, err := os.Stat(filepath.Join(m.dir, segment.FileName(file)))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it is deleted by now, and the next entry is in another one
	}
	if err != nil {
		return err
	}
	return m.write(mark{file.ID, newest, info.Size()})
}

// end writes the mark a last time, if the log has grown since, and waits for that. Nothing is appended any more.
func (m *marker) end() {
	close(m.ended)
	<-m.done
}
