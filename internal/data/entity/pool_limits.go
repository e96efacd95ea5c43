package entity

import (
	"time"

	"github.com/droverhq/drover/internal/data/admission"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// This file gives the pool's admission.Queue its clock and its lock.

const tickEvery = 10 * time.Millisecond

// startTicker starts the ticks of the queue, unless they are running; p.mu is held.
func (p *Pool) startTicker() {
	if !p.ticked.IsZero() {
		return
	}
	if p.ticked = time.Now(); p.ticker == nil {
		p.ticker = time.AfterFunc(tickEvery, p.tick)
	} else {
		p.ticker.Reset(tickEvery)
	}
}

func (p *Pool) tick() {
	p.mu.Lock()
	defer p.mu.Unlock()
	congested, again := p.queue.Tick(time.Since(p.ticked))
	p.congested.Store(congested)
	if p.ticked = (time.Time{}); again && !p.closed {
		p.startTicker()
		p.wake(p.queue.Len()) // places may have expired
	}
}

// wait predicts how long an entity of a type would wait for its turn.
func (p *Pool) wait(r *Runtime, class admission.Class) time.Duration {
	if !p.congested.Load() {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.queue.Wait(&r.flow, class)
}

// background counts a type's entities that are running, or wait with background work only.
func (p *Pool) background(r *Runtime) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.activity.running + r.flow.Waiting(admission.Background)
}

// storeLimit returns the limit that the types of one store share.
func (p *Pool) storeLimit(store journal.Store) *admission.Limit {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stores[store] == nil {
		p.stores[store] = p.queue.AddStore()
	}
	return p.stores[store]
}

// takeStore takes a place for an uncommitted record.
func (p *Pool) takeStore(r *Runtime, units int) admission.Place {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.flow.Store.Take(admission.Caller, units)
}

// releaseStore releases the places of records that were committed at a time, or were not if that is 0.
func (p *Pool) releaseStore(rt *Runtime, records []uncommitted, committed sharding.Instant) {
	p.mu.Lock()
	defer p.mu.Unlock()
	limit := rt.flow.Store
	wasFull := limit.Held() >= limit.Size()
	for i := range records {
		r := &records[i]
		if limit.Release(r.place); committed != 0 {
			limit.Observe(committed, r.place, 0, committed.Sub(r.appended))
		}
	}
	if wasFull {
		p.wake(p.queue.Len())
	}
}

// beginCall is called before an entity calls its service with so many turns. Its worker holds a place for the first.
func (p *Pool) beginCall(r *Runtime, turns int) admission.Place {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting++
	r.flow.Service.Expect(time.Duration(r.timeout.Load()))
	// The others do not count towards the callers' floor, or a few entities with backlogs would fill it.
	place := r.flow.Service.Take(admission.Background, turns-1)
	p.wake(1)
	return place
}

// endCall follows beginCall. If the call was answered, it records the latency and returns the most turns for the
// entity's next call. Otherwise it returns 0.
func (p *Pool) endCall(r *Runtime, place admission.Place, began sharding.Instant, turns int, answered bool) int {
	now, limit := r.cfg.Now(), r.flow.Service
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting--
	if limit.Release(place); !answered {
		return 0
	}
	limit.Observe(now, place, 1, now.Sub(began))
	return limit.TurnsAfter(turns, now.Sub(began))
}
