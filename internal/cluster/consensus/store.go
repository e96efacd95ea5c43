package consensus

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/droverhq/drover/internal/base/iolock"
)

// store is raft's view of the log, on a disk that may refuse a write or not answer at all. raft keeps in memory where
// its log ends, so the log on disk must never end elsewhere. Three rules see to that.
//
// An append that the disk refuses is an error for raft: a leader steps down and a follower acknowledges nothing. The
// log is as it was before, and takes the next append once there is room (see disk.go). An append that the disk does
// not answer is given up after faults.timeout, with the same effect. If it succeeds later all the same, its entries
// are taken back before anything else is written: raft does not know of them.
//
// A follower whose last entries differ from the leader's deletes them and appends the leader's. Once the deletion is
// done raft believes that the append is done too, whatever it is told. So that append is repeated until it succeeds,
// during which this server is silent.
//
// No leader replaces entries that are committed, unless the others have lost them. raft would do as it is told, and go
// on from a state that those entries have shaped and nobody else has. So this server ends, with its log as it is.
//
// raft does not survive an error of a read, nor of a write of its term or vote. The first ends the node in good order,
// the second is repeated as well.
type store struct {
	*wal.WAL
	faults *faults
	fatal  func(error)
	live   atomic.Bool // raft runs: before, an error ends the start
	// covered returns the index up to which a snapshot holds what the log holds; 0: there is none.
	covered func() (uint64, error)
	// committed returns the newest entry that raft has seen committed since it started.
	committed   func() uint64
	beforeWrite func() // see Config

	writing iolock.Mutex   // held to change the log
	late    atomic.Bool    // an append that raft has given up still runs
	busy    sync.WaitGroup // writes that have begun, those that raft has given up included
	// truncatedFrom is the first index of a deletion of the log's end, until the next append begins; 0: none.
	truncatedFrom atomic.Uint64
}

// retryEvery is how often a write is tried that raft does not survive the failure of.
const retryEvery = 250 * time.Millisecond

// StoreLogs implements raft.LogStore, as do the following.
func (s *store) StoreLogs(logs []*raft.Log) error {
	switch {
	case len(logs) == 0:
		return nil
	case !s.live.Load():
		return s.append(logs)
	case s.truncatedFrom.Swap(0) != logs[0].Index:
		return s.appendWithTimeout(logs)
	}
	s.retryUntilWritten(logFault, func() error {
		s.writing.Lock()
		defer s.writing.Unlock()
		return s.append(logs)
	})
	return nil
}

// StoreLog is StoreLogs of one entry.
func (s *store) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// The outcome of an append with a timeout is decided once, by the disk or the timer, whichever comes first.
const (
	undecided int32 = iota
	stored
	givenUp
)

// appendWithTimeout appends entries, or fails if the disk does not finish in time.
func (s *store) appendWithTimeout(logs []*raft.Log) error {
	if s.late.Load() {
		return s.faults.noAnswer()
	}
	var outcome atomic.Int32
	done := s.begin(func() error {
		s.writing.Lock()
		defer s.writing.Unlock()
		if outcome.Load() == givenUp {
			return nil
		}
		err := s.append(logs)
		if err == nil && !outcome.CompareAndSwap(undecided, stored) {
			s.undoAppend(logs[0].Index)
		}
		return err
	})
	late := time.NewTimer(s.faults.timeout)
	defer late.Stop()
	select {
	case err := <-done:
		return s.faults.note(logFault, err)
	case <-late.C:
	}
	if !outcome.CompareAndSwap(undecided, givenUp) {
		return s.faults.note(logFault, <-done) // it has succeeded at this very moment
	}
	s.late.Store(true)
	err := s.faults.note(logFault, s.faults.noAnswer())
	go func() {
		err := <-done
		s.late.Store(false)
		_ = s.faults.note(logFault, err)
	}()
	return err
}

// undoAppend deletes entries whose append succeeded after its timeout. s.writing is held, so that no other change
// comes first.
func (s *store) undoAppend(from uint64) {
	for {
		last, err := s.WAL.LastIndex()
		if err == nil {
			err = s.WAL.DeleteRange(from, last)
		}
		if err == nil || errors.Is(err, wal.ErrClosed) { // after a restart raft knows of them
			return
		}
		_ = s.faults.note(logFault, err)
		select {
		case <-s.faults.closing:
			return
		case <-time.After(retryEvery):
		}
	}
}

// append appends entries to the log. raft leaves a gap before them only where a snapshot was installed that the log
// could not be cleared for.
func (s *store) append(logs []*raft.Log) error {
	last, err := s.WAL.LastIndex()
	if err != nil {
		return err
	}
	if next := logs[0].Index; next > last+1 {
		if err := s.closeGap(last, next); err != nil {
			return err
		}
	}
	return s.WAL.StoreLogs(logs)
}

// closeGap clears the log for an entry that does not follow its last one. Entries that no snapshot covers are never
// deleted: then raft is wrong about where the log ends, and finds out by a new start.
func (s *store) closeGap(last, next uint64) error {
	covered, err := s.covered()
	if err != nil {
		return fmt.Errorf("the raft snapshots cannot be listed: %w", err)
	}
	if covered+1 < next {
		err := fmt.Errorf("entry %d does not follow the raft log, which ends at %d, and the newest snapshot at %d: "+
			"nothing is deleted; start the node again", next, last, covered)
		if s.live.Load() {
			s.fatal(err)
		}
		return err
	}
	first, err := s.WAL.FirstIndex()
	if err != nil || last == 0 {
		return err
	}
	return s.WAL.DeleteRange(first, last)
}

// DeleteRange waits for the disk as long as it takes, since raft goes by the outcome.
func (s *store) DeleteRange(from, to uint64) error {
	if !s.live.Load() {
		return s.WAL.DeleteRange(from, to)
	}
	if err := s.checkDeletion(from, to); err != nil {
		s.fatal(err)
		s.exitGoroutine()
	}
	err := s.faults.await(logFault, s.begin(func() error {
		s.writing.Lock()
		defer s.writing.Unlock()
		last, err := s.WAL.LastIndex()
		if err == nil {
			err = s.WAL.DeleteRange(from, to)
		}
		if err == nil && from <= last && last <= to {
			s.truncatedFrom.Store(from)
		}
		return err
	}))
	if errors.Is(err, errClosing) {
		s.exitGoroutine()
	}
	return s.faults.note(logFault, err)
}

// checkDeletion returns an error if a deletion would replace committed entries. One that begins at the log's first
// entry follows a snapshot, and is allowed.
func (s *store) checkDeletion(from, to uint64) error {
	first, err := s.WAL.FirstIndex()
	last, err2 := s.WAL.LastIndex()
	committed := s.committed()
	if err != nil || err2 != nil || from <= first || to < last || from > committed {
		return nil // an error comes again with the deletion
	}
	hint := "start the node again"
	if covered, err := s.covered(); err != nil || covered >= from {
		hint = restoreHint // its snapshot holds them as well
	}
	return fmt.Errorf("the leader replaces entry %d of the raft log, though entries up to %d were committed: other "+
		"servers have lost committed entries; %s", from, committed, hint)
}

// GetLog ends the node where an entry cannot be read.
func (s *store) GetLog(index uint64, log *raft.Log) error {
	err := s.WAL.GetLog(index, log)
	if err == nil || errors.Is(err, wal.ErrNotFound) || errors.Is(err, wal.ErrClosed) || !s.live.Load() {
		return err
	}
	s.fatal(fmt.Errorf("entry %d of the raft log cannot be read: %w; %s", index, err, restoreHint))
	s.exitGoroutine()
	return err
}

// Set implements raft.StableStore, as does the following.
func (s *store) Set(key, value []byte) error {
	if !s.live.Load() {
		return s.WAL.Set(key, value)
	}
	s.retryUntilWritten(voteFault, func() error { return s.WAL.Set(key, value) })
	return nil
}

// SetUint64 spares the disk a value that it has.
func (s *store) SetUint64(key []byte, value uint64) error {
	if old, err := s.WAL.GetUint64(key); err == nil && old == value {
		return nil
	}
	if !s.live.Load() {
		return s.WAL.SetUint64(key, value)
	}
	s.retryUntilWritten(voteFault, func() error { return s.WAL.SetUint64(key, value) })
	return nil
}

// begin starts a write. The log is not closed before it ends.
func (s *store) begin(write func() error) <-chan error {
	s.busy.Add(1)
	return begin(func() error {
		defer s.busy.Done()
		if s.beforeWrite != nil {
			s.beforeWrite()
		}
		return write()
	})
}

// retryUntilWritten repeats a write until it succeeds.
func (s *store) retryUntilWritten(k faultKind, write func() error) {
	for {
		err := s.faults.await(k, s.begin(write))
		if err == nil {
			_ = s.faults.note(k, nil)
			return
		}
		if errors.Is(err, errClosing) {
			s.exitGoroutine()
		}
		select {
		case <-s.faults.closing:
			s.exitGoroutine()
		case <-time.After(retryEvery):
		}
	}
}

// exitGoroutine blocks one of raft's goroutines until raft shuts down, and then ends it. It follows an error that raft
// would panic on, or mishandle.
func (s *store) exitGoroutine() {
	<-s.faults.closing
	runtime.Goexit()
}
