package executor

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/cpu"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// Group is the tasks of one entity type. They share a flow of the queue, and the limits of their store and service.
type Group[T comparable] struct {
	pool *Pool[T]
	now  func() sharding.Instant

	_ cpu.CacheLinePad // senders read what is above, while workers write what is below

	call   atomic.Int64 // the time.Duration that a turn of the service takes
	active atomic.Int32 // tasks that are queued or running; written under the pool's lock

	// The pool's lock guards the following.
	flow    admission.Flow[T]
	running int
	blocked int              // of those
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

// Submission is a task, and what it waits to do.
type Submission[T any] struct {
	Task T
	Work admission.Work
}

// Submit queues tasks of the group. None of them may be in the queue already.
func (g *Group[T]) Submit(tasks ...Submission[T]) {
	p := g.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	for _, s := range tasks {
		g.activate()
		ticket, class := p.tasks.Ticket(s.Task)
		p.queue.Push(&g.flow, s.Task, ticket, class, s.Work)
	}
	p.startTicker()
	p.wake(len(tasks))
}

// Promote moves a task to a more urgent class, if it is in the queue.
func (g *Group[T]) Promote(task T, class admission.Class, w admission.Work) {
	p := g.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	ticket, _ := p.tasks.Ticket(task)
	moved := p.queue.Promote(&g.flow, task, ticket, class, w)
	if moved {
		p.wake(1)
	}
}

// Overloaded reports whether Wait may be above 0.
func (g *Group[T]) Overloaded() bool { return g.pool.overloaded.Load() }

// Wait predicts how long a new task of the group would take. It is 0 unless the group is overloaded.
func (g *Group[T]) Wait(class admission.Class, tenant admission.Tenant) time.Duration {
	if !g.Overloaded() {
		return 0
	}
	g.pool.mu.Lock()
	defer g.pool.mu.Unlock()
	return g.flow.Wait(class, tenant)
}

// Refuses reports whether a request is refused that arrives now.
func (g *Group[T]) Refuses(class admission.Class, w admission.Work) bool {
	g.pool.mu.Lock()
	defer g.pool.mu.Unlock()
	return g.flow.Refuses(class, w)
}

// Contended reports whether a task of any group waits.
func (g *Group[T]) Contended() bool {
	g.pool.mu.Lock()
	defer g.pool.mu.Unlock()
	return g.pool.queue.Len() > 0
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

// BeginBlocking replaces the worker of a task that begins to wait for a reply. A task may wait for several at once,
// and waits counts them under the pool's lock.
func (g *Group[T]) BeginBlocking(waits *int) {
	g.pool.mu.Lock()
	defer g.pool.mu.Unlock()
	*waits++
	if *waits == 1 {
		g.pool.blocked++
		g.blocked++
		g.leaveWorker()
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
		g.blocked--
		g.enterWorker()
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
	return g.flow.Store.TakeRecord(units)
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
			limit.Observe(w.Place, committed.Sub(w.Appended))
		}
	}
	if wasFull {
		p.wake(p.queue.Len())
	}
}

// Turns returns how many of a task's messages may share its call of the service; see admission.Flow.Turns.
func (g *Group[T]) Turns(pace *admission.Pace, messages, most int, timeout time.Duration) (turns int, keepsUp bool) {
	g.pool.mu.Lock()
	defer g.pool.mu.Unlock()
	return g.flow.Turns(pace, messages, most, timeout)
}

// CallTime returns how long a turn of the service takes at present, or 0 without a service.
func (g *Group[T]) CallTime() time.Duration { return time.Duration(g.call.Load()) }

// BeginCall precedes a call of the service with so many turns. The task's worker holds capacity for the first.
func (g *Group[T]) BeginCall(turns int) (admission.Place, admission.Advice) {
	g.pool.mu.Lock()
	defer g.pool.mu.Unlock()
	g.pool.blocked++
	place := g.flow.Service.Take(turns - 1)
	g.pool.wake(1)
	return place, g.flow.Service.Advice()
}

// EndCall follows BeginCall.
func (g *Group[T]) EndCall(place admission.Place, c admission.Call, pace *admission.Pace) {
	g.pool.mu.Lock()
	defer g.pool.mu.Unlock()
	g.pool.blocked--
	limit := g.flow.Service
	limit.EndCall(place, c, pace)
	limit.Release(place)
	g.call.Store(int64(limit.Stay()))
}
