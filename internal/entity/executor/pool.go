// Package executor runs tasks on an elastic pool of goroutines, in the order and within the limits of an
// admission.Queue. A node has one Pool, each entity type is a Group, and a task is an entity that has messages.
//
// Package admission defines the terms of the queue. A flow is the queue of one type, a class is a priority, and a
// ticket is a task's entry. A grant permits a run, and a place is a permit that work holds of a limit.
// A pace bounds the turns of one entity in a call of its service. A tenant is the key of fair queueing. A stay is the
// residence time of a call, including its wait. Advice is the hints for batching turns into calls.
//
// A run is one call of Tasks.Run, in which an entity handles a batch of messages. It is wasted if none starts. A
// worker is blocked while its task waits for something other than a processor: another entity, a service, a disk or a
// timer.
//
// The pool keeps as many workers as there are processors. It grows while all of them are blocked, so a task that
// blocks delays the others by a few milliseconds at most. A worker that announces that it blocks is replaced at once.
//
// While the queue has a task that may run, a worker has been woken or started for it, or the monitor is awake. A
// worker no longer counts as idle once it is woken: otherwise a burst of tasks would all be left to it.
//
// Goroutines: the workers; one monitor, which sleeps while nothing can run; and a timer that ticks the queue.
//
// Lock order: Pool.mu is the only lock, and is taken after any lock of the caller. It is not held while a task runs.
package executor

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/cpu"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/storage/journal"
)

// Tasks tells a pool how to handle its tasks.
type Tasks[T comparable] struct {
	// Group returns the group of a task, and Ticket its ticket and class in the queue. The pool's lock is held.
	Group  func(T) *Group[T]
	Ticket func(T) (*admission.Ticket, admission.Class)
	// Run runs a task on a worker, and returns the number of messages that it has handled.
	Run func(T, *admission.Grant[T]) int
}

// Pool is a set of workers and the queue from which they take tasks.
type Pool[T comparable] struct {
	tasks      Tasks[T]
	overloaded atomic.Bool // see Group.Overloaded

	_ cpu.CacheLinePad // what is above is read without the lock

	mu      sync.Mutex
	work    sync.Cond // for idle workers
	watch   sync.Cond // for the monitor
	queue   admission.Queue[T]
	stores  map[journal.Store]*admission.Limit
	ticker  *time.Timer
	ticked  time.Time // zero while the ticker is stopped
	idle    int       // workers that wait for a task, and that nobody has woken
	workers int
	blocked int // workers that wait for another entity or for a service
	all     map[*worker[T]]struct{}
	base    int
	max     int
	taken   uint64      // tasks taken so far, which shows progress to the monitor
	limited []*Group[T] // those with a limit on their workers; see compute.go
	delayed time.Time   // the limits end limitedFor after it
	closed  bool
	wg      sync.WaitGroup
}

// worker is one goroutine of a Pool.
type worker[T comparable] struct {
	grant admission.Grant[T] // zero unless it runs a task; written under the pool's lock
	yield yieldPolicy
}

// MaxWorkers is the default bound on the size of a pool.
const MaxWorkers = 16384

const (
	// growEvery is how long a waiting task may see no progress before the pool grows.
	growEvery = time.Millisecond
	// If goroutines wait for a processor for longer than maxSchedulingDelay, handlers compute rather than block. More
	// workers would only delay Raft and leases, so the pool then grows by one worker per saturatedGrowth.
	maxSchedulingDelay = 20 * time.Millisecond
	saturatedGrowth    = 250 * time.Millisecond
	// A run is charged to its group with at most maxCharge, since a longer one has probably blocked, unless the group
	// has been found to compute. The run of a service always blocks, and is charged with serviceCharge.
	maxCharge        = 20 * time.Millisecond
	maxComputeCharge = time.Second
	serviceCharge    = 50 * time.Microsecond
)

// New starts an empty pool.
func New[T comparable](tasks Tasks[T]) *Pool[T] {
	p := &Pool[T]{tasks: tasks, base: runtime.GOMAXPROCS(0), max: MaxWorkers, all: map[*worker[T]]struct{}{}}
	p.stores = map[journal.Store]*admission.Limit{}
	p.work.L, p.watch.L = &p.mu, &p.mu
	p.wg.Go(p.monitor)
	return p
}

// Resize sets the number of workers that the pool keeps, and the number to which it may grow.
func (p *Pool[T]) Resize(base, limit int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.base, p.max = base, limit
}

// Stats is the state of a Pool.
type Stats struct {
	Base, Workers, Blocked int
	Submitted              uint64     // tasks that are queued, or have been taken
	Stores                 LimitStats // the limits on uncommitted writes, summed over all stores
}

// LimitStats is the state of an adaptive limit.
type LimitStats struct{ Size, Held int }

// Stats returns the state of the pool.
func (p *Pool[T]) Stats() Stats {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := Stats{Base: p.base, Workers: p.workers, Blocked: p.blocked, Submitted: p.taken + uint64(p.queue.Len())}
	for _, l := range p.stores { // unordered: only counts
		s.Stores.Size += l.Size()
		s.Stores.Held += l.Held()
	}
	return s
}

// Close waits until no worker runs. Queued tasks are not run.
func (p *Pool[T]) Close() {
	p.mu.Lock()
	p.closed = true
	p.work.Broadcast()
	p.watch.Broadcast()
	p.mu.Unlock()
	p.wg.Wait()
}

// Running returns the tasks that workers run now, in no order.
func (p *Pool[T]) Running() []T {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []T
	for w := range p.all { // unordered: the caller sorts them
		if w.grant.Flow != nil {
			out = append(out, w.grant.Item)
		}
	}
	return out
}

// wake finds workers for up to n tasks, if any may run; p.mu is held.
func (p *Pool[T]) wake(n int) {
	if p.closed || !p.queue.Ready() {
		return
	}
	for range n {
		switch {
		case p.idle > 0:
			p.idle--
			p.work.Signal()
		case p.busy() < p.base && p.workers < p.max:
			p.spawn()
		default:
			p.watch.Signal()
			return
		}
	}
}

// busy counts the workers that are not blocked.
func (p *Pool[T]) busy() int { return p.workers - p.blocked }

// spawn starts a worker; p.mu is held.
func (p *Pool[T]) spawn() {
	w := &worker[T]{}
	p.all[w] = struct{}{}
	p.workers++
	p.wg.Go(func() { p.run(w) })
}

func (p *Pool[T]) run(w *worker[T]) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.next(w) {
		g := &w.grant
		group := p.tasks.Group(g.Item)
		group.running++
		group.enterWorker()
		timed := g.Contended || g.Flow.Workers != nil
		p.mu.Unlock()
		var began time.Time
		var took time.Duration
		if timed {
			began = time.Now()
		}
		started := p.tasks.Run(g.Item, g)
		w.yield.handled += started
		if timed {
			took = max(time.Since(began), time.Microsecond)
		}
		p.mu.Lock()
		group.leaveWorker()
		if timed {
			group.charge(g, took, started)
		}
		if started == 0 {
			g.Flow.Wasted(g.Class)
		}
		if g.Flow.Service != nil {
			g.Flow.Service.Release(g.Place)
		}
		group.running--
		group.deactivate()
		w.grant = admission.Grant[T]{}
	}
	p.workers--
	delete(p.all, w)
}

// next waits for the worker's next task; p.mu is held. It returns false if the pool is closed, or has nothing to run
// and more workers than it needs.
func (p *Pool[T]) next(w *worker[T]) bool {
	for yielded := false; !p.closed; yielded = true {
		var ok bool
		w.grant, ok = p.queue.Pop()
		switch {
		case ok:
			p.taken++
			return true
		case !yielded:
			p.mu.Unlock()
			w.yield.beforeIdle()
			p.mu.Lock()
		case p.busy() > p.base:
			return false
		default:
			p.idle++
			p.work.Wait() // whoever wakes it lowers idle
		}
	}
	return false
}

// monitor adds workers while tasks may run and none is taken, at an exponential rate. The first task of a worker that
// it has just added does not count as progress, because that worker may block too.
func (p *Pool[T]) monitor() {
	p.mu.Lock()
	defer p.mu.Unlock()
	var grown time.Time
	for step, added := 1, 0; !p.closed; {
		if !p.queue.Ready() {
			step, added = 1, 0
			p.watch.Wait()
			continue
		}
		before := p.taken + uint64(added)
		p.mu.Unlock()
		time.Sleep(growEvery)
		p.mu.Lock()
		saturated := p.taken <= before && p.schedulingDelay() > maxSchedulingDelay
		added = 0
		if saturated {
			p.limitWorkers()
		}
		if p.taken > before || saturated {
			step = 1
			if !saturated || time.Since(grown) < saturatedGrowth {
				continue
			}
		}
		for ; added < min(step, p.queue.Len()) && p.workers < p.max && !p.closed && p.queue.Ready(); added++ {
			p.spawn()
		}
		step, grown = min(2*step, 256), time.Now()
	}
}

// schedulingDelay measures how long a goroutine waits for a processor. It releases p.mu meanwhile.
func (p *Pool[T]) schedulingDelay() time.Duration {
	p.mu.Unlock()
	defer p.mu.Lock()
	began := time.Now()
	runtime.Gosched()
	return time.Since(began)
}

// startTicker starts the ticks of the queue, unless they are running; p.mu is held.
func (p *Pool[T]) startTicker() {
	if !p.ticked.IsZero() {
		return
	}
	p.ticked = time.Now()
	if p.ticker == nil {
		p.ticker = time.AfterFunc(admission.TickEvery, p.tick)
	} else {
		p.ticker.Reset(admission.TickEvery)
	}
}

func (p *Pool[T]) tick() {
	p.mu.Lock()
	defer p.mu.Unlock()
	delay := p.schedulingDelay() // a timer runs at once, so the tick would not show that other goroutines wait
	overloaded, again := p.queue.Tick(time.Since(p.ticked))
	p.overloaded.Store(overloaded)
	again = p.releaseWorkerLimits(delay) || again
	p.ticked = time.Time{}
	if again && !p.closed {
		p.startTicker()
		p.wake(p.queue.Len()) // a limit may have grown
	}
}
