package entity

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/data/admission"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding/protocol"
)

// Pool is the workers of a node, shared by all its types. They take cells from an admission.Queue. The pool keeps as
// many workers as there are processors, and grows while all of them are held up by handlers that block, so one such
// handler delays other entities by a few milliseconds at most. A worker that waits for another entity or for a service
// is replaced at once.
//
// While the queue has a cell that may run, a worker has been woken or started for it, or the monitor is awake. A worker
// no longer counts as idle once it is woken: otherwise a burst of cells would all be left to it.
//
// Goroutines: the workers, and one monitor, which sleeps while nothing can run. Close ends them all, once their present
// message is done. Lock order: cell.mu or shardStorage.mu, then Pool.mu.
type Pool struct {
	congested atomic.Bool // some type's asks may have to be refused; see pool_limits.go

	mu      sync.Mutex
	work    sync.Cond // for idle workers
	watch   sync.Cond // for the monitor
	queue   admission.Queue[*cell]
	stores  map[journal.Store]*admission.Limit
	ticker  *time.Timer
	ticked  time.Time // zero while the ticker is stopped
	idle    int       // workers that wait, and that nobody has woken
	workers int
	waiting int // workers whose entity waits for an answer
	all     map[*worker]struct{}
	base    int
	max     int
	taken   uint64 // cells taken so far, which shows progress to the monitor
	closed  bool
	wg      sync.WaitGroup
	loads   []protocol.TypeLoad // see TakeSaturation
	bulk    chan struct{}       // see beginBulk
}

type grant = admission.Grant[*cell]

// worker is one goroutine of a Pool. The pool's lock guards it.
type worker struct {
	grant grant // Item is nil unless it runs a cell
	turn  turn
}

const (
	// growEvery is how long a waiting cell may see no progress before the pool grows.
	growEvery  = time.Millisecond
	maxWorkers = 16384
	// If goroutines wait for a processor for longer than maxSchedulingDelay, handlers compute rather than block. More
	// workers would only delay Raft and leases, so the pool then grows by one worker per saturatedGrowth.
	maxSchedulingDelay = 20 * time.Millisecond
	saturatedGrowth    = 250 * time.Millisecond
	// A turn is charged to its type with at most maxCharge, since a longer one has probably blocked. The turn of a
	// service always blocks, and is charged with serviceCharge.
	maxCharge     = 20 * time.Millisecond
	serviceCharge = 50 * time.Microsecond
)

// NewPool starts an empty pool.
func NewPool() *Pool {
	p := &Pool{base: runtime.GOMAXPROCS(0), max: maxWorkers, all: map[*worker]struct{}{}}
	p.stores = map[journal.Store]*admission.Limit{}
	p.bulk = make(chan struct{}, 1)
	p.work.L, p.watch.L = &p.mu, &p.mu
	p.wg.Go(p.monitor)
	return p
}

// Close waits until no worker runs. Cells that wait are not run.
func (p *Pool) Close() {
	p.mu.Lock()
	p.closed = true
	p.work.Broadcast()
	p.watch.Broadcast()
	p.mu.Unlock()
	p.wg.Wait()
}

// running returns the cells that workers run now, in no order.
func (p *Pool) running() []*cell {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []*cell
	for w := range p.all { // unordered: whoever shows them sorts them
		if w.grant.Item != nil {
			out = append(out, w.grant.Item)
		}
	}
	return out
}

// submit adds cells that are marked as queued to the queue.
func (p *Pool) submit(cells ...*cell) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	for _, c := range cells {
		c.shard.rt.activated()
		p.queue.Push(&c.shard.rt.flow, c, &c.ticket, admission.Class(c.class.Load()))
	}
	p.startTicker()
	p.wake(len(cells))
}

// promote moves a cell to a more urgent class, if it is in the queue.
func (p *Pool) promote(c *cell, class admission.Class) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.queue.Promote(&c.shard.rt.flow, c, &c.ticket, class) {
		p.wake(1)
	}
}

// wake finds workers for up to n cells, if any may run; p.mu is held.
func (p *Pool) wake(n int) {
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

// busy counts the workers that do not wait for an answer.
func (p *Pool) busy() int { return p.workers - p.waiting }

// away is called when an entity begins to wait for an answer, and back once it has it. n counts those that it waits
// for: a turn may ask several at once.
func (p *Pool) away(n *int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if *n++; *n == 1 {
		p.waiting++
		p.wake(1)
	}
}

func (p *Pool) back(n *int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if *n--; *n == 0 {
		p.waiting--
	}
}

// spawn starts a worker; p.mu is held.
func (p *Pool) spawn() {
	w := &worker{}
	p.all[w] = struct{}{}
	p.workers++
	p.wg.Go(func() { p.run(w) })
}

func (p *Pool) run(w *worker) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.next(w) {
		g := &w.grant
		rt := g.Item.shard.rt
		rt.activity.running++
		p.mu.Unlock()
		var began time.Time
		if g.Contended {
			began = time.Now()
		}
		begun := g.Item.run(g)
		w.turn.handled += begun
		charge := serviceCharge
		if g.Contended && g.Flow.Service == nil {
			charge = min(time.Since(began), maxCharge)
		}
		p.mu.Lock()
		if g.Contended {
			g.Flow.Charge(max(charge, time.Microsecond))
		}
		if begun == 0 {
			g.Flow.Wasted(g.Class)
		}
		if g.Flow.Service != nil {
			g.Flow.Service.Release(g.Place)
		}
		rt.activity.running--
		rt.deactivated()
		w.grant = grant{}
	}
	p.workers--
	delete(p.all, w)
}

// next waits for the worker's next cell; p.mu is held. It returns false if the pool is closed, or has nothing to run
// and more workers than it needs.
func (p *Pool) next(w *worker) bool {
	for yielded := false; !p.closed; yielded = true {
		var ok bool
		switch w.grant, ok = p.queue.Pop(); {
		case ok:
			p.taken++
			return true
		case !yielded:
			p.mu.Unlock()
			w.turn.end()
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

// monitor adds workers while cells may run and none is taken, the more the longer that lasts. What the workers take
// that it has just added shows no progress: they may be held up in their turn.
func (p *Pool) monitor() {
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
		if added = 0; p.taken > before || saturated {
			if step = 1; !saturated || time.Since(grown) < saturatedGrowth {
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
func (p *Pool) schedulingDelay() time.Duration {
	p.mu.Unlock()
	defer p.mu.Lock()
	began := time.Now()
	runtime.Gosched()
	return time.Since(began)
}
