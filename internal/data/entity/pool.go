package entity

import (
	"runtime"
	"sync"
	"time"

	"github.com/droverhq/drover/sharding/protocol"
)

// Pool is the workers of a node, shared by all its types. It keeps as many as there are processors, and grows while
// all of them are held up by handlers that block: one blocking handler never stalls unrelated entities for longer than
// a few milliseconds. A worker whose entity waits for the answer of another takes no place at all: the next one runs
// at once.
//
// For each cell that waits a worker has been woken or started, or the monitor is awake. A worker that was woken
// counts as idle no more, though it has yet to run: else a burst of cells would all be left to it, and the monitor
// would sleep on.
//
// Goroutines: the workers, and one monitor, which sleeps while nothing waits. Close ends them all, once their present
// message is done.
type Pool struct {
	mu      sync.Mutex
	work    sync.Cond // queue is not empty, or closed
	watch   sync.Cond // the monitor's: something waits, or closed
	queue   []*cell   // from head on
	head    int
	idle    int // workers that wait and that nobody has woken
	workers int
	waiting int // workers whose entity waits for an answer
	all     map[*worker]struct{}
	base    int
	max     int
	taken   uint64 // cells taken so far: shows progress to the monitor
	closed  bool
	wg      sync.WaitGroup
	loads   []protocol.TypeLoad // see TakeSaturation
	bulk    chan struct{}       // see beginBulk
}

// worker is one goroutine of a Pool. The pool's lock guards it.
type worker struct {
	cell *cell // the one that it runs; nil: none
	turn turn
}

const (
	// growEvery is how long a waiting cell may see no progress before the pool grows.
	growEvery  = time.Millisecond
	maxWorkers = 16384
)

// NewPool starts an empty pool.
func NewPool() *Pool {
	p := &Pool{base: runtime.GOMAXPROCS(0), max: maxWorkers, all: map[*worker]struct{}{}}
	p.bulk = make(chan struct{}, 1)
	p.work.L, p.watch.L = &p.mu, &p.mu
	p.wg.Add(1)
	go p.monitor()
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

// running gives the cells that workers run now.
func (p *Pool) running() []*cell {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []*cell
	for w := range p.all { // unordered: whoever shows them sorts them
		if w.cell != nil {
			out = append(out, w.cell)
		}
	}
	return out
}

// submit queues cells, which are in no queue.
func (p *Pool) submit(cells ...*cell) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	p.queue = append(p.queue, cells...)
	for _, c := range cells {
		c.shard.rt.activated()
	}
	for range cells {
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

// backlog counts the cells that are running or waiting for a worker.
func (p *Pool) backlog() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.workers - p.idle + len(p.queue) - p.head
}

// busy counts the workers that have a place: one whose entity waits for an answer leaves its own to another.
func (p *Pool) busy() int { return p.workers - p.waiting }

// away is called when an entity begins to wait for an answer, and back once it has it. n counts those that it waits
// for: a turn may ask several at once.
func (p *Pool) away(n *int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if *n++; *n > 1 {
		return
	}
	p.waiting++
	if p.head < len(p.queue) && p.idle == 0 && p.busy() < p.base && p.workers < p.max && !p.closed {
		p.spawn()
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
	p.wg.Add(1)
	go p.run(w)
}

func (p *Pool) run(w *worker) {
	defer p.wg.Done()
	for {
		p.mu.Lock()
		if w.cell != nil {
			w.cell.shard.rt.deactivated()
		}
		w.cell = nil
		if p.head == len(p.queue) && !p.closed {
			p.mu.Unlock()
			w.turn.end()
			p.mu.Lock()
		}
		for p.head == len(p.queue) && !p.closed && p.busy() <= p.base {
			p.idle++
			p.work.Wait() // who wakes it counts it out
		}
		if p.closed || p.head == len(p.queue) { // closed, or nothing to do and more workers than needed
			p.workers--
			delete(p.all, w)
			p.mu.Unlock()
			return
		}
		c := p.queue[p.head]
		w.cell = c
		p.queue[p.head] = nil
		p.head++
		p.taken++
		switch {
		case p.head == len(p.queue):
			p.queue, p.head = p.queue[:0], 0
		case p.head >= 1024 && p.head*2 >= len(p.queue): // no queue that is never empty may grow for ever
			p.queue = append(p.queue[:0], p.queue[p.head:]...)
			p.head = 0
		}
		p.mu.Unlock()
		w.turn.handled += c.run()
	}
}

// monitor adds workers while cells wait and none is taken, the more the longer that lasts. What the workers take that
// it has just added shows no progress: they may be held up in their turn.
func (p *Pool) monitor() {
	defer p.wg.Done()
	p.mu.Lock()
	defer p.mu.Unlock()
	for step, added := 1, 0; !p.closed; {
		if p.head == len(p.queue) {
			step, added = 1, 0
			p.watch.Wait()
			continue
		}
		before := p.taken + uint64(added)
		p.mu.Unlock()
		time.Sleep(growEvery)
		p.mu.Lock()
		added = 0
		if p.taken > before {
			step = 1
			continue
		}
		for ; added < step && p.workers < p.max && p.head+added < len(p.queue) && !p.closed; added++ {
			p.spawn()
		}
		step = min(2*step, 256)
	}
}
