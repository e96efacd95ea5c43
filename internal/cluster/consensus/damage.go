package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// A process that is killed, or a machine that loses power, leaves the last batch of the log torn. raft was not told
// that it is stored, so nothing is lost with it. raft-wal takes any place that it cannot read for such a batch, and
// lets the log end there. But what it cannot read may be damage, and then entries are gone that this server has
// acknowledged: it must not vote or lead without them. These tell damage from a torn batch:
//
//   - a whole batch lies behind the bad place. It was begun after everything before it had been synced;
//   - the log ends before its mark (mark.go);
//   - the bad place is in a file that another one follows.
//
// Where the log's index, or all of the log, is gone, what lies beside it tells that there was one (begun).

// damaged is the error of a file that has lost entries.
func damaged(path string, format string, args ...any) error {
	return fmt.Errorf("%s is damaged: %s", path, fmt.Sprintf(format, args...))
}

// check ends the start where the log's files have lost something.
func (d *disk) check(state types.PersistentState, m mark) error {
	if state.NextSegmentID == 0 { // the index is new
		return d.begun(m)
	}
	if m.entry > 0 && m.file >= state.NextSegmentID {
		index := filepath.Join(d.dir, metadb.FileName)
		return damaged(index, "it is older than the log, which went up to entry %d", m.entry)
	}
	for _, s := range state.Segments {
		var err error
		if s.SealTime.IsZero() {
			err = d.checkLast(s, m)
		} else {
			err = d.checkFull(s)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// begun is for a log without an index, or with one that names no file. It gives an error where this server has had a
// log: what that held is lost, and so are the server's votes. The directory of the snapshots is made once a log is
// open.
func (d *disk) begun(m mark) error {
	index := filepath.Join(d.dir, metadb.FileName)
	files, err := d.files.List()
	if err != nil {
		return err
	}
	switch {
	case m.entry > 0:
		return damaged(index, "it is gone or empty, and the log went up to entry %d at least", m.entry)
	case len(files) > 0:
		return damaged(index, "it is gone or empty, though the log has entries")
	}
	if _, err := os.Stat(d.snapshots); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return damaged(index, "it is missing or empty, but %s shows that a log existed", d.snapshots)
}

// readBatches reads the whole batches from a file's beginning on.
func readBatches(b *batches) (places []uint32, end int64, err error) {
	for {
		next, ok, err := b.whole(end)
		if !ok {
			return places, end, err
		}
		places, end = append(places, next.places...), next.end
	}
}

// checkFull reads a file that another one follows. Its entries are found by the table of their places.
func (d *disk) checkFull(s types.SegmentInfo) error {
	path := filepath.Join(d.dir, segment.FileName(s))
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return damaged(path, "it is gone, with the entries %d to %d", s.MinIndex, s.MaxIndex)
	}
	if err != nil {
		return err
	}
	defer f.Close()
	places, _, err := readBatches(newBatches(f, s.BaseIndex))
	if err != nil {
		return err
	}
	due := s.MaxIndex + 1 - s.BaseIndex
	if have := uint64(len(places)); have < due {
		return damaged(path, "entry %d of %d to %d cannot be read", s.BaseIndex+have, s.BaseIndex, s.MaxIndex)
	}
	table := make([]byte, 4*due)
	if _, err := f.ReadAt(table, int64(s.IndexStart)); err != nil {
		return damaged(path, "its entry offsets cannot be read: %v", err)
	}
	for i, place := range places[:due] {
		if binary.LittleEndian.Uint32(table[4*i:]) != place {
			return damaged(path, "the offset of entry %d is corrupt", s.BaseIndex+uint64(i))
		}
	}
	return nil
}

// checkLast reads the file that entries are appended to, and wipes out what a torn batch has left in it: raft-wal
// takes the beginning of a table of places for a whole one.
func (d *disk) checkLast(s types.SegmentInfo, m mark) error {
	path := filepath.Join(d.dir, segment.FileName(s))
	isMarked := m.file == s.ID && m.entry > 0
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		if isMarked {
			return damaged(path, "it is gone, with the entries %d to %d at least", s.BaseIndex, m.entry)
		}
		return nil // it is made with its first entry
	}
	if err != nil {
		return err
	}
	defer f.Close()
	b := newBatches(f, s.BaseIndex)
	places, end, err := readBatches(b)
	if err != nil {
		return err
	}
	last := s.BaseIndex + uint64(len(places)) - 1
	newest, used, err := b.beyond(end, last)
	if err != nil {
		return err
	}
	forget(f, used)
	if isMarked {
		newest = max(newest, m.entry)
	}
	if newest > last {
		return damaged(path, "entry %d cannot be read, and the log went up to entry %d at least", last+1, newest)
	}
	if info, err := f.Stat(); err != nil {
		return err
	} else if isMarked && info.Size() < m.size {
		return damaged(path, "it is truncated after entry %d: it has %d bytes, and had %d", last, info.Size(), m.size)
	}
	return wipe(f, end, used)
}

// wipe overwrites a part of a file with zeros.
func wipe(f *os.File, from, to int64) error {
	if from == to {
		return nil
	}
	if _, err := f.WriteAt(make([]byte, to-from), from); err != nil {
		return err
	}
	return f.Sync()
}
