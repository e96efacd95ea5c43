package entity

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/iolock"
	"github.com/droverhq/drover/internal/storage/commitgate"
	"github.com/droverhq/drover/internal/storage/journal"
)

// shardStorage connects the entities of one shard to the shard's log, and runs its commit gate. The log is opened on
// first use, so that a shard without messages costs nothing, and closed when it has been idle for long (resting.go).
//
// The shard itself has rows too: an index of the entities that have work due, by time (index.go). It finds them while
// they are not in memory.
type shardStorage struct {
	shard *shard
	store journal.Store
	seal  seal
	pause pause
	runID atomic.Uint64

	logReads logReads

	subscribed atomic.Pointer[subscriptions] // nil until the first one; see subscribe.go

	marking iolock.Mutex // held while a child becomes live; see child.go
	isLive  atomic.Bool
	filled  atomic.Bool // this generation has committed all rows of its split

	loanWrites atomic.Uint64 // records that loans have waited for; see beginBulk

	opening iolock.Mutex // one opens or closes it, the others wait
	lost    bool         // the store went back while the log was closed, so the shard restarts

	mu          sync.Mutex
	log         journal.Log // nil: not open
	gate        commitgate.Gate[waiter]
	appends     uint64        // counts the records that the gate knows of
	timer       *time.Timer   // for the first of the index
	next        int64         // when it fires, ns since 1970; 0: it does not
	looks       int           // through the index that have not ended, and loans: each needs the log
	uncommitted []uncommitted // see uncommitted.go
	stirred     bool          // the index has been looked through from its beginning
}

// waiter is an output in the commit gate. lost is nil if its records are committed, or else why that is unknown.
type waiter = func(lost error)

func (s *shard) place() journal.Place { return journal.Place{Type: s.rt.cfg.Type, Shard: s.id} }

// run returns a random number that names this start of the shard.
func (f *shardStorage) run() uint64 {
	if f.runID.Load() == 0 {
		f.runID.CompareAndSwap(0, rand.Uint64()|1)
	}
	return f.runID.Load()
}

// open gives the log. The first call may wait for a disk.
func (f *shardStorage) open(ctx context.Context) (journal.Log, error) {
	f.opening.Lock()
	defer f.opening.Unlock()
	f.mu.Lock()
	log, closed := f.log, f.gate.Closed()
	f.mu.Unlock()
	switch {
	case closed:
		return nil, journal.ErrFenced
	case f.lost:
		return nil, journal.ErrLost
	case log != nil:
		return log, nil
	}
	log, err := f.store.Open(ctx, f.shard.place(), f.shard.epoch, f.onCommit)
	if err != nil {
		return nil, err
	}
	if at, was := log.Durable(), f.latest(); at < was { // readers would wait forever for the missing records
		log.Close()
		f.lost = true
		rt := f.shard.rt
		rt.cfg.Logger.Warn("the store has lost changes of an idle shard, which restarts from the stored state",
			"type", rt.cfg.Type, "shard", f.shard.id, "position", at, "was", was,
			"hint", "the database was restored, or has failed over to a replica that lagged")
		go rt.restart(f.shard)
		return nil, journal.ErrLost
	}
	from := dueKey(atOnce+1, "")
	f.mu.Lock()
	if closed = f.gate.Closed(); !closed {
		if !f.stirred {
			from, f.stirred = nil, true
		}
		f.log = log
		f.looks++
	}
	f.mu.Unlock()
	if closed {
		log.Close()
		return nil, journal.ErrFenced
	}
	f.look(log, from)
	f.shard.opened()
	return log, nil
}

// onCommit is called by the log when more of it is committed, or when it has failed.
func (f *shardStorage) onCommit(at journal.Position, err error) {
	var done commitgate.Batch[waiter]
	f.mu.Lock()
	if err == nil {
		f.gate.Commit(at)
		f.releaseCommitted(at)
		done = f.gate.Release()
	} else {
		f.releaseLost()
		done = f.gate.Close()
	}
	f.mu.Unlock()
	for do := range done.All {
		do(err)
	}
	if err != nil {
		go f.shard.rt.restart(f.shard)
	}
}

// lockGate locks f.mu and tells the gate the log's committed position, which may be ahead of the calls of onCommit.
func (f *shardStorage) lockGate() {
	f.mu.Lock()
	if f.log != nil {
		f.gate.Commit(f.log.Durable())
	}
}

// append adds a record.
func (f *shardStorage) append(log journal.Log, rows []journal.Row) (journal.Position, error) {
	f.pause.enter()
	defer f.pause.leave()
	at, err := log.Append(rows)
	if err != nil {
		return 0, err
	}
	record := f.takePlace(at, rows)
	f.mu.Lock()
	f.gate.Append(at)
	if f.appends++; record.Position != 0 {
		f.uncommitted = append(f.uncommitted, record)
		if f.gate.Closed() {
			f.releaseLost()
		} else {
			f.releaseCommitted(log.Durable()) // onCommit may have come first
		}
	}
	f.mu.Unlock()
	if a := f.shard.attempt.Load(); a != nil {
		a.mirror(f.shard, rows)
	}
	return at, nil
}

// latest is the position of the latest record.
func (f *shardStorage) latest() journal.Position {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.gate.Appended()
}

// latestVisible returns a position that covers every record that an earlier read may have seen. A store may show a
// record before its Append returns, which is too early for latest. So it waits until no append is in progress, or one
// that began later has returned.
func (f *shardStorage) latestVisible(ctx context.Context) (journal.Position, error) {
	appends := func() uint64 {
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.appends
	}
	inProgress := uint64(f.pause.appending.Load())
	for before := appends(); inProgress > 0 && f.pause.appending.Load() > 0 && appends()-before <= inProgress; {
		if err := sleep(ctx, time.Millisecond); err != nil {
			return 0, err
		}
	}
	return f.latest(), nil
}

// committed reports whether the log is known to be durable up to a position.
func (f *shardStorage) committed(at journal.Position) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log == nil || at <= f.log.Durable()
}

// settle calls do once the whole log is committed, or has failed.
func (f *shardStorage) settle(do func()) { f.afterCommit(f.latest(), func(error) { do() }) }

// afterCommit calls do with the gate's verdict on a position, at once if there is one.
func (f *shardStorage) afterCommit(at journal.Position, do waiter) {
	f.lockGate()
	verdict := f.gate.Submit(at, do)
	f.mu.Unlock()
	switch verdict {
	case commitgate.Committed:
		do(nil)
	case commitgate.Unknown:
		do(journal.ErrLost)
	case commitgate.Held:
	}
}

// wait returns once the log is durable up to a position.
func (f *shardStorage) wait(ctx context.Context, at journal.Position) error {
	done := make(chan error, 1)
	f.afterCommit(at, func(lost error) { done <- lost })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// leave notes the latest record of an entity that leaves memory.
func (f *shardStorage) leave(id string, last journal.Position) {
	f.lockGate()
	defer f.mu.Unlock()
	f.gate.Unload(id, last)
}

func (f *shardStorage) left(id string) journal.Position {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.gate.Uncommitted(id)
}

// close closes the log. The outcome of the outputs that wait for it is unknown.
func (f *shardStorage) close() {
	f.shard.rt.stuck.drop(f.shard)
	f.lockGate()
	log, waiting := f.log, f.gate.Close()
	f.log = nil
	f.releaseLost()
	if f.timer != nil {
		f.timer.Stop()
	}
	f.mu.Unlock()
	if log != nil {
		log.Close()
	}
	for do := range waiting.All {
		do(journal.ErrLost)
	}
}
