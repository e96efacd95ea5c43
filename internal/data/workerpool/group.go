package workerpool

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/cpu"

	"github.com/droverhq/drover/internal/data/admission"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// Group is the tasks of one entity type. They share a flow of the queue, and the limits of their store and service.
type Group[T comparable] struct {
	pool *Pool[T]
	now  func() sharding.Instant

	_ cpu.CacheLinePad // senders read what is above, while workers write what is below

	timeout atomic.Int64 // time.Duration of the latest caller of the service; 0: it had none
	active  atomic.Int32 // tasks that are queued or running; written under the pool's lock

	// The pool's lock guards the following.
	flow    admission.Flow[T]
	running int
	since   sharding.Instant // when the group became active
	busy    time.Duration    // for which it was active before that; see TakeBusy
}

// NewGroup adds a group. store and service may be nil. Groups with the same store share its limit.
func (p *Pool[T]) NewGroup(now func() sharding.Instant, store journal.Store, service *admission.Limit) *Group[T] {
	p.mu.Lock()
	defer p.mu.Unlock()
	if store != nil && p.stores[store] == nil {
		p.stores[store] = p.queue.AddStore()
	}
	g := &Group[T]{pool: p, now: now}
	g.flow.Store, g.flow.Service = p.stores[store], service
	return g
}

// Submit queues tasks of the group. None of them may be in the queue already.
func (g *Group[T]) Submit(tasks ...T) {
	p := g.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	for _, task := range tasks {
		g.activate()
		_, ticket, class := p.tasks.Locate(task)
		p.queue.Push(&g.flow, task, ticket, class)
	}
	p.startTicker()
	p.wake(len(tasks))
}

// Promote moves a task to a more urgent class, if it is in the queue.
func (g *Group[T]) Promote(task T, class admission.Class) {
	p := g.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	_, ticket, _ := p.tasks.Locate(task)
	moved := p.queue.Promote(&g.flow, task, ticket, class)
	if moved {
		p.wake(1)
	}
}

// Wait predicts how long a task of the group would wait for a worker.
func (g *Group[T]) Wait(class admission.Class) time.Duration {
	if !g.pool.congested.Load() {
		return 0
	}
	g.pool.mu.Lock()
	defer g.pool.mu.Unlock()
	return g.pool.queue.Wait(&g.flow, class)
}

// Background counts the tasks that are running, or are queued with background work only.
func (g *Group[T]) Background() int {
	g.pool.mu.Lock()
	defer g.pool.mu.Unlock()
	return g.running + g.flow.Waiting(admission.Background)
}

// Stats returns the number of queued tasks that are not urgent, and the limit of the service, if there is one.
func (g *Group[T]) Stats() (queued int, service *LimitStats) {
	g.pool.mu.Lock()
	defer g.pool.mu.Unlock()
	if l := g.flow.Service; l != nil {
		service = &LimitStats{l.Size(), l.Held()}
	}
	return g.flow.Waiting(admission.Caller) + g.flow.Waiting(admission.Background), service
}

// Active counts the tasks that are queued or running.
func (g *Group[T]) Active() int { return int(g.active.Load()) }

func (g *Group[T]) activate() {
	active := g.active.Add(1)
	if active == 1 {
		g.since = g.now()
	}
}

func (g *Group[T]) deactivate() {
	active := g.active.Add(-1)
	if active == 0 {
		g.busy += g.now().Sub(g.since)
	}
}

// TakeBusy returns the time since its last call for which the group had an active task.
func (g *Group[T]) TakeBusy() time.Duration {
	g.pool.mu.Lock()
	defer g.pool.mu.Unlock()
	busy := g.busy
	g.busy = 0
	if g.active.Load() > 0 {
		now := g.now()
		busy, g.since = busy+now.Sub(g.since), now
	}
	return busy
}

// BeginBlocking replaces the worker of a task that begins to wait for a reply. A task may wait for several at once, and
// waits counts them under the pool's lock.
func (g *Group[T]) BeginBlocking(waits *int) {
	g.pool.mu.Lock()
	defer g.pool.mu.Unlock()
	*waits++
	if *waits == 1 {
		g.pool.blocked++
		g.pool.wake(1)
	}
}

// EndBlocking follows BeginBlocking.
func (g *Group[T]) EndBlocking(waits *int) {
	g.pool.mu.Lock()
	defer g.pool.mu.Unlock()
	*waits--
	if *waits == 0 {
		g.pool.blocked--
	}
}

// Write is an uncommitted record. It is an alias, so that a log can declare the same type without importing the pool.
type Write = struct {
	Position journal.Position
	Appended sharding.Instant
	Place    admission.Place
}

// TakeStore takes capacity of the store for an uncommitted record.
func (g *Group[T]) TakeStore(units int) admission.Place {
	g.pool.mu.Lock()
	defer g.pool.mu.Unlock()
	return g.flow.Store.Take(admission.Caller, units)
}

// ReleaseStore releases the capacity of records that were committed at a time, or were lost if that is 0.
func (g *Group[T]) ReleaseStore(writes []Write, committed sharding.Instant) {
	p, limit := g.pool, g.flow.Store
	p.mu.Lock()
	defer p.mu.Unlock()
	wasFull := limit.Held() >= limit.Size()
	for _, w := range writes {
		limit.Release(w.Place)
		if committed != 0 {
			limit.Observe(committed, w.Place, 0, committed.Sub(w.Appended))
		}
	}
	if wasFull {
		p.wake(p.queue.Len())
	}
}

// SetCallTimeout records how long the latest caller of the service is prepared to wait; 0: without limit.
func (g *Group[T]) SetCallTimeout(d time.Duration) { g.timeout.Store(int64(d)) }

// BeginCall precedes a call of the service with so many turns. The task's worker holds capacity for the first.
func (g *Group[T]) BeginCall(turns int) admission.Place {
	g.pool.mu.Lock()
	defer g.pool.mu.Unlock()
	g.pool.blocked++
	g.flow.Service.Expect(time.Duration(g.timeout.Load()))
	// The others do not count towards the callers' floor, or a few entities with backlogs would fill it.
	place := g.flow.Service.Take(admission.Background, turns-1)
	g.pool.wake(1)
	return place
}

// EndCall follows BeginCall. If the call was answered, it records the latency and returns the most turns for the
// task's next call. Otherwise it returns 0.
func (g *Group[T]) EndCall(place admission.Place, began sharding.Instant, turns int, answered bool) int {
	now, limit := g.now(), g.flow.Service
	g.pool.mu.Lock()
	defer g.pool.mu.Unlock()
	g.pool.blocked--
	limit.Release(place)
	if !answered {
		return 0
	}
	limit.Observe(now, place, 1, now.Sub(began))
	return limit.TurnsAfter(turns, now.Sub(began))
}
