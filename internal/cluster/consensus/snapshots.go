package consensus

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// keep is how many snapshots stay.
const keep = 2

// snapshots is raft's store of snapshots. It says when one cannot be written, and leaves nothing of such a one behind:
// on a disk that is full what is half written is what there is too much of. A disk that hangs holds up whoever writes
// the snapshot, but not the end of raft.
type snapshots struct {
	*raft.FileSnapshotStore
	dir    string
	faults *faults
	opened atomic.Uint64 // the index of the snapshot that was opened last
}

// snapshotsDir is where raft keeps them, below the directory that it is given.
const snapshotsDir = "snapshots"

// unfinished ends the name of a snapshot that is being written.
const unfinished = ".tmp"

func openSnapshots(dir string, f *faults, logger hclog.Logger) (*snapshots, error) {
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, keep, logger)
	if err != nil {
		return nil, err
	}
	s := &snapshots{FileSnapshotStore: files, dir: filepath.Join(dir, snapshotsDir), faults: f}
	return s, s.remove("*") // what a process was at when it was killed
}

func (s *snapshots) remove(name string) error {
	found, err := filepath.Glob(filepath.Join(s.dir, name+unfinished))
	for _, f := range found {
		err = errors.Join(err, os.RemoveAll(f))
	}
	return err
}

// covered returns the index up to which the newest snapshot holds what the log holds; 0: there is none.
func (s *snapshots) covered() (uint64, error) {
	list, err := s.List()
	var index uint64
	for _, meta := range list {
		index = max(index, meta.Index)
	}
	return index, err
}

// Open implements raft.SnapshotStore, as does the following.
func (s *snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.FileSnapshotStore.Open(id)
	if err == nil {
		s.opened.Store(meta.Index)
	}
	return meta, r, err
}

// Create makes the file of a snapshot.
func (s *snapshots) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64,
	t raft.Transport) (raft.SnapshotSink, error) {
	var sink raft.SnapshotSink
	err := s.faults.await(snapshotFault, begin(func() error {
		made, err := s.FileSnapshotStore.Create(version, index, term, c, cIndex, t)
		if err != nil {
			return errors.Join(err, s.remove(fmt.Sprintf("%d-%d-*", term, index)))
		}
		sink = made
		return nil
	}))
	if err != nil {
		return nil, err
	}
	return &snapshotSink{SnapshotSink: sink, of: s}, nil
}

type snapshotSink struct {
	raft.SnapshotSink
	of     *snapshots
	closed bool
	busy   sync.Mutex // held by a write, which may still hang when raft goes on to the next
}

// write does one write of the snapshot.
func (s *snapshotSink) write(f func() error) error {
	return s.of.faults.await(snapshotFault, begin(func() error {
		s.busy.Lock()
		defer s.busy.Unlock()
		return f()
	}))
}

// Write implements raft.SnapshotSink.
func (s *snapshotSink) Write(b []byte) (int, error) {
	n := 0
	err := s.write(func() (err error) {
		n, err = s.SnapshotSink.Write(b)
		return err
	})
	if err != nil {
		return 0, err // nobody knows how far a write has come that hangs
	}
	return n, nil
}

// Close implements raft.SnapshotSink; as there, a second one does nothing.
func (s *snapshotSink) Close() error {
	if s.closed {
		return nil
	}
	s.closed = true
	err := s.write(func() error {
		err := s.SnapshotSink.Close()
		if err != nil {
			err = errors.Join(err, s.of.remove(s.ID()))
		}
		return err
	})
	if err != nil {
		return err
	}
	return s.of.faults.note(snapshotFault, nil)
}

// Cancel implements raft.SnapshotSink.
func (s *snapshotSink) Cancel() error {
	s.closed = true
	return s.write(func() error { return errors.Join(s.SnapshotSink.Cancel(), s.of.remove(s.ID())) })
}
