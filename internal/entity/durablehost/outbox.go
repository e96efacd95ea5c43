package durablehost

import (
	"context"
	"slices"
	"sync"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// outbox has an entity's outputs from their turn until their commit, and its attempts at Sends and effects from their
// turn until their result has been handled.
//
// Tells leave in the order of their turns. The commit gate calls back on several goroutines and in no fixed order, so
// outputs wait in a queue that one goroutine at a time releases.
type outbox struct {
	mu        sync.Mutex
	releasing bool // a goroutine is sending outputs
	leaving   bool // no further effect may be sent to the service
	held      []output
	attempts  map[uint64]attemptState // by sharding.Start.Number
	results   []*sharding.Ended       // of attempts, for the entity's next wake
	remote    map[uint64]*remoteAttempt
}

// output is what one turn sends and starts.
type output struct {
	at        journal.Position // the record that it waits for
	committed bool
	tells     []sharding.Tell
	starts    []sharding.Start
}

// attemptState is an attempt that a turn has requested. It may still wait for the commit.
type attemptState struct {
	cancel    context.CancelFunc // nil until an effect has its context
	cancelled bool
}

func (b *outbox) busy() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.attempts) > 0 || len(b.held) > 0 || b.releasing
}

func (b *outbox) holdsOutput() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.held) > 0 || b.releasing
}

// add queues an output. It drops the attempts that exist already, which an entity requests again after a reload.
func (b *outbox) add(o output) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o.starts = slices.DeleteFunc(o.starts, func(s sharding.Start) bool { return !b.claim(s.Number) })
	b.held = append(b.held, o)
}

// release sends the outputs up to a committed position, or leaves them to the goroutine that is sending.
func (b *outbox) release(upTo journal.Position, send func(output)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := 0; i < len(b.held) && b.held[i].at <= upTo; i++ {
		b.held[i].committed = true
	}
	if b.releasing {
		return
	}
	b.releasing = true
	for len(b.held) > 0 && b.held[0].committed {
		next := b.held[0]
		b.held[0] = output{}
		b.held = b.held[1:]
		b.mu.Unlock()
		send(next)
		b.mu.Lock()
	}
	b.releasing = false
}

// claim records an attempt, and returns false if its number has one already; b.mu is held.
func (b *outbox) claim(number uint64) bool {
	if _, has := b.attempts[number]; has {
		return false
	}
	if b.attempts == nil {
		b.attempts = map[uint64]attemptState{}
	}
	b.attempts[number] = attemptState{}
	return true
}

// forget undoes claim.
func (b *outbox) forget(number uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.attempts, number)
	if len(b.attempts) == 0 {
		b.attempts = nil
	}
}

func (b *outbox) takeResults() []*sharding.Ended {
	b.mu.Lock()
	defer b.mu.Unlock()
	results := b.results
	b.results = nil
	return results
}

// restoreResults puts back results that were taken. The attempt of the first one has been forgotten.
func (b *outbox) restoreResults(results []*sharding.Ended) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.claim(results[0].Number)
	b.results = append(results, b.results...)
}

// cancel ends the context of an attempt, now or as soon as it has one.
func (b *outbox) cancel(number uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cancelLocked(number)
}

func (b *outbox) cancelLocked(number uint64) {
	a, ok := b.attempts[number]
	if !ok {
		return
	}
	b.attempts[number] = attemptState{cancelled: true}
	if a.cancel != nil {
		a.cancel()
	}
}

// onCancel registers the function that ends the context of an attempt.
func (b *outbox) onCancel(number uint64, cancel context.CancelFunc) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if a, ok := b.attempts[number]; a.cancelled {
		cancel()
	} else if ok {
		b.attempts[number] = attemptState{cancel: cancel}
	}
}

// cancelAll cancels the attempts that have not been detached.
func (b *outbox) cancelAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for number := range b.attempts { // unordered: each is cancelled
		if r := b.remote[number]; r == nil || r.result == nil {
			b.cancelLocked(number)
		}
	}
}

// addRemote records an attempt that is about to be sent to the service. It returns false if it must not be sent.
func (b *outbox) addRemote(number uint64, r *remoteAttempt, all *remoteAttempts) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	added := !b.leaving && all.add(r)
	if !added {
		return false
	}
	if b.remote == nil {
		b.remote = map[uint64]*remoteAttempt{}
	}
	b.remote[number] = r
	return true
}

// addResult queues the result of an attempt. If that was detached, it passes it to the relay and returns false.
func (b *outbox) addResult(result *sharding.Ended, all *remoteAttempts) (queued bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r := b.remote[result.Number]; r != nil {
		delete(b.remote, result.Number)
		if r.result != nil {
			r.result <- result
			return false
		}
		all.remove(r)
	}
	b.results = append(b.results, result)
	return true
}
