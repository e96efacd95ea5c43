package httpapi

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// Go has no priorities. A heartbeat that arrives waits in two queues: behind the sockets that became ready before it,
// and then behind the runnable goroutines. A busy runtime takes only 128 sockets from the first every 10 ms at best.
// A flood of requests can fill both, and so delays every step of a probe, a lease and a commit.
//
// The gate moves that backlog into a queue of its own. It lets a fixed amount of new requests begin in each round, and
// parks the others in order of arrival, which costs little. A round ends when the gate's goroutine has itself passed
// through both queues. That takes no time while a processor is idle, so the gate limits no rate and refuses nothing.

// Costs are in requests.
const (
	// roundCost, for each processor, takes about as long as the time slice of two goroutines.
	roundCost     = 256
	handshakeCost = 8
)

// gate paces the requests of a server.
type gate struct {
	// observe takes, after each round, how long the oldest request that is left behind has waited.
	observe func(wait time.Duration)
	credit  atomic.Int64 // what may still begin in this round; not positive if the round has left requests behind

	mu      sync.Mutex
	waiting []*gateWaiter
	running bool           // the gate's goroutine
	woken   sync.WaitGroup // those of this round that have not run yet
}

type gateWaiter struct {
	cost  int64
	since time.Time
	open  chan struct{}
}

func (g *gate) init(observe func(wait time.Duration)) {
	g.observe = observe
	g.credit.Store(roundCost)
}

// tryPass reports whether work may begin without waiting.
func (g *gate) tryPass(cost int64) bool { return g.credit.Add(-cost) >= 0 }

// wait returns when work may begin, with the time that this has taken.
func (g *gate) wait(cost int64) time.Duration {
	w := &gateWaiter{cost: cost, since: time.Now(), open: make(chan struct{})}
	g.mu.Lock()
	g.waiting = append(g.waiting, w)
	if !g.running {
		g.running = true
		go g.run()
	}
	g.mu.Unlock()
	<-w.open
	g.woken.Done()
	return time.Since(w.since)
}

func (g *gate) run() {
	for more := true; more; {
		g.woken.Wait()
		awaitPoller()
		var wait time.Duration
		wait, more = g.beginRound()
		g.observe(wait)
	}
}

// beginRound wakes the requests of a round. If some are left, it returns how long the first has waited.
func (g *gate) beginRound() (wait time.Duration, more bool) {
	credit := int64(roundCost * runtime.GOMAXPROCS(0))
	g.mu.Lock()
	defer g.mu.Unlock()
	for len(g.waiting) > 0 && credit > 0 {
		w := g.waiting[0]
		g.waiting[0], g.waiting = nil, g.waiting[1:]
		credit -= w.cost
		g.woken.Add(1)
		close(w.open)
	}
	if len(g.waiting) > 0 {
		return time.Since(g.waiting[0].since), true
	}
	g.waiting, g.running = nil, false
	g.credit.Store(credit)
	return 0, false
}

// awaitTurn takes a connection through the gate. The wait is not the client's fault, so it is not evicted meanwhile.
func (c *conn) awaitTurn(cost int64) (waited time.Duration) {
	g := &c.of.gate
	passed := g.tryPass(cost)
	if passed {
		return 0
	}
	evictable := c.evictable.Swap(0)
	waited = g.wait(cost)
	if evictable != 0 {
		c.awaitClient(silentFor)
	}
	return waited
}

// received takes what a read has brought, after decryption. If that begins a request with messages, it waits for the
// request's turn. Probes and operators' requests never wait.
func (c *conn) received(text []byte) {
	if sendsMessages(text) {
		c.waited.Add(int64(c.awaitTurn(1)))
	}
}

// takeWait returns how long the present request has waited in the backlog and at the gate. c may be nil.
func (c *conn) takeWait() time.Duration {
	if c == nil {
		return 0
	}
	return time.Duration(c.waited.Swap(0))
}
