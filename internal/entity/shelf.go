package entity

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/journal"
)

// shelf is where the entities of one shard keep their state: the shard's log, and all that must not leave before what
// it rests on is durable. The log is opened when it is needed, so that a shard without messages costs nothing, and
// closed once nobody has needed it for long (resting.go).
//
// The shard itself has rows too: an index of the entities that want to do something by themselves, by time (index.go).
// So they are found though they are not in memory.
type shelf struct {
	shard *shard
	store journal.Store
	seal  seal
	runID atomic.Uint64

	opening sync.Mutex // one opens or closes it, the others wait
	lost    bool       // the store went back while the log was closed, so the shard restarts

	mu      sync.Mutex
	log     journal.Log      // nil: not open
	end     journal.Position // of the latest record
	closed  bool
	kept    journal.Position            // up to where the log was durable when it was closed
	held    []held                      // in the order of positions
	leaving map[string]journal.Position // entities that left memory with records that were not durable yet
	timer   *time.Timer                 // for the first of the index
	next    int64                       // when it fires, ns since 1970; 0: it does not
	looks   int                         // through the index that have not ended, and loans: each needs the log
	stirred bool                        // the index has been looked through from its beginning
}

// held is what leaves once the log is durable up to a position. lost is nil, or why nobody knows whether it is.
type held struct {
	after journal.Position
	do    func(lost error)
}

func (s *shard) place() journal.Place { return journal.Place{Type: s.rt.cfg.Type, Shard: s.id} }

// run returns a random number that names this start of the shard.
func (f *shelf) run() uint64 {
	if f.runID.Load() == 0 {
		f.runID.CompareAndSwap(0, rand.Uint64()|1)
	}
	return f.runID.Load()
}

// open gives the log. The first call may wait for a disk.
func (f *shelf) open(ctx context.Context) (journal.Log, error) {
	f.opening.Lock()
	defer f.opening.Unlock()
	f.mu.Lock()
	log, closed := f.log, f.closed
	f.mu.Unlock()
	switch {
	case closed:
		return nil, journal.ErrFenced
	case f.lost:
		return nil, journal.ErrLost
	case log != nil:
		return log, nil
	}
	log, err := f.store.Open(ctx, f.shard.place(), f.shard.epoch, f.hear)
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
		go rt.again(f.shard)
		return nil, journal.ErrLost
	}
	from := dueKey(atOnce+1, "")
	f.mu.Lock()
	if closed = f.closed; !closed {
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

// hear is told by the log how far it is durable, or that it has ended.
func (f *shelf) hear(at journal.Position, err error) {
	f.mu.Lock()
	n := 0
	for n < len(f.held) && (err != nil || f.held[n].after <= at) {
		n++
	}
	ready := f.held[:n]
	if f.held = f.held[n:]; len(f.held) == 0 {
		f.held = nil
	}
	maps.DeleteFunc(f.leaving, func(_ string, last journal.Position) bool { return last <= at })
	f.mu.Unlock()
	for _, h := range ready {
		h.do(err)
	}
	if errors.Is(err, journal.ErrLost) {
		go f.shard.rt.again(f.shard)
	}
}

// append adds a record.
func (f *shelf) append(log journal.Log, rows []journal.Row) (journal.Position, error) {
	at, err := log.Append(rows)
	if err != nil {
		return 0, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.end = max(f.end, at)
	return at, nil
}

// latest is the position of the latest record.
func (f *shelf) latest() journal.Position {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.end
}

// settle does something once the log is durable, or lost.
func (f *shelf) settle(do func()) { f.after(f.latest(), func(error) { do() }) }

// after does something once the log is durable up to a position: at once, if it is. Once the log is closed nobody hears
// whether the rest of it has become durable.
func (f *shelf) after(at journal.Position, do func(lost error)) {
	f.mu.Lock()
	if f.closed && at > f.kept {
		f.mu.Unlock()
		do(journal.ErrLost)
		return
	}
	if at > 0 && f.log != nil && f.log.Durable() < at {
		f.held = append(f.held, held{at, do})
		f.mu.Unlock()
		return
	}
	f.mu.Unlock()
	do(nil)
}

// wait returns once the log is durable up to a position.
func (f *shelf) wait(ctx context.Context, at journal.Position) error {
	done := make(chan error, 1)
	f.after(at, func(lost error) { done <- lost })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// leave remembers up to where an entity has written that leaves memory.
func (f *shelf) leave(id string, last journal.Position) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.log == nil || f.log.Durable() >= last {
		return
	}
	if f.leaving == nil {
		f.leaving = map[string]journal.Position{}
	}
	f.leaving[id] = last
}

func (f *shelf) left(id string) journal.Position {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.leaving[id]
}

// close gives the log back. What waits for it is lost to those who wait: they hear of no outcome.
func (f *shelf) close() {
	f.shard.rt.stuck.drop(f.shard)
	f.mu.Lock()
	f.closed = true
	log, waiting := f.log, f.held
	if log != nil {
		f.kept = log.Durable()
	}
	f.log, f.held = nil, nil
	if f.timer != nil {
		f.timer.Stop()
	}
	f.mu.Unlock()
	if log != nil {
		log.Close()
	}
	for _, h := range waiting {
		h.do(journal.ErrLost)
	}
}

// again makes a shard anew whose log has been lost: its entities go on from what is durable.
func (r *Runtime) again(s *shard) {
	if s.killed.Load() || r.shards.get(s.id) != s {
		return
	}
	had := s.lease.Load()
	s.mu.Lock()
	stopping := s.stopping
	s.mu.Unlock()
	r.Start(s.id, s.epoch)
	if stopping {
		r.Stop(s.id, s.epoch)
	} else if now := r.find(s.id, s.epoch); now != nil {
		now.lease.CompareAndSwap(nil, had)
	}
}
