package entity

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/entity/replycache"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// cell is one entity with its mailbox. Its state says who may touch it:
//
//	idle ──push──▶ queued ──worker──▶ running ──▶ idle     (its mailbox is empty)
//	                                          ──▶ queued   (its turn is over)
//	                                          ──▶ parked   (there is no lease)
//	                                          ──▶ waiting  (for Later's function)
//	                                          ──▶ resting  (after a panic)
//
// A queued cell waits in the pool's admission.Queue, and holds no worker. See mailbox.go and run.go.
//
// Only the worker that runs it touches behavior and failures. Lock order: shard.mu, then cell.mu, then Cache.mu.
type cell struct {
	// What the worker reads and writes with each message lies apart from what those who bring messages do: on two
	// processors neither has to wait for the other's copy.
	shard    *shard
	id       string
	behavior sharding.Behavior
	taken    *chunk       // out of the mailbox; only a worker sets it, and reads it without the lock
	next     atomic.Int32 // the first of taken that nobody has claimed
	failures uint8
	retire   bool             // passivate once the mailbox is empty; only the worker sets it, if there is one
	listed   bool             // in depth.listed; the shard's lock guards it
	ticket   admission.Ticket // the pool's lock guards it
	last     atomic.Int64     // sharding.Instant at which its last message began, or its Stop

	mu       sync.Mutex
	state    state
	stopping bool
	poked    bool   // a wake is in the mailbox
	doing    Doing  // what entity code is being called for, since last
	pushed   uint32 // counts the messages that the mailbox has taken
	mailbox  mailbox
	known    replycache.Cache // mu guards it and its entries
	backlog  admission.Backlog
	named    admission.Millis // the last for which the log has named it
	class    atomic.Uint32    // the admission.Class in which it is queued; written under mu

	weight atomic.Int32 // as the Cache has it
	slot   int32        // 1 + its index in the Cache's queue, whose lock guards it; 0: not there
}

type state uint8

const (
	idle state = iota
	queued
	running
	parked
	waiting // for Later's function
	resting // after a panic
	dead
)

// stop makes the entity end once its mailbox is empty; the shard's lock is held.
func (c *cell) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopping = true; c.state == idle || c.state == resting {
		c.enqueue()
	}
}

func (c *cell) isIdle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state != idle {
		return false
	}
	if inUse := c.shard.rt.cfg.Habits.InUse; inUse != nil {
		return !inUse(c.id)
	}
	h := c.host()
	return h == nil || !h.Busy()
}

// isLeaving says that an idle entity is on its way out of memory.
func (c *cell) isLeaving() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state == queued && c.retire
}

// passivate ends an idle entity; a message that comes meanwhile keeps it alive.
func (c *cell) passivate() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state == idle {
		c.retire = true
		c.enqueue()
	}
}

// abandon ends the cell without Stop and gives back what it had not begun; the shard's lock is held.
func (c *cell) abandon() (unbegun []*protocol.Deliver) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.claimAll(func(x *call) { unbegun = append(unbegun, x.deliver()) })
	c.state = dead
	c.shard.rt.cfg.Cache.remove(c)
	return unbegun
}

// shutDown stops the entity, if it is in memory. Only the worker calls it.
func (c *cell) shutDown() {
	if c.behavior == nil {
		return
	}
	c.stops()
	h := c.host()
	departs := h != nil && c.frozen() == stopped
	if h != nil && c.shard.rt.cfg.Service != nil && (departs || c.shard.Leaving()) {
		c.guard(func() { h.DetachEffects(&call{cell: c, mode: wake, sender: &nobody}) })
	}
	c.guard(func() { c.behavior.Stop(&call{cell: c, over: true}) })
	c.lose()
	if departs {
		c.depart(h)
	}
}

// finish ends an entity with an empty mailbox: Stop, then out of the shard. It returns false if a message came
// meanwhile.
func (c *cell) finish() bool {
	s := c.shard
	c.shutDown()
	s.mu.Lock()
	c.mu.Lock()
	c.retire = false
	if c.state == dead || c.mailbox.first != nil {
		gone := c.state == dead
		c.mu.Unlock()
		s.mu.Unlock()
		return gone
	}
	c.state = dead
	delete(s.cells, c.id)
	delete(s.departing, c)
	s.rt.cfg.Cache.remove(c)
	s.rt.live.Add(-1)
	if len(s.cells) == 0 {
		s.emptied()
	}
	last := s.stopping && len(s.cells) == 0
	c.mu.Unlock()
	s.mu.Unlock()
	if last {
		s.ended()
	}
	return true
}

// handle runs one message. It returns false if the worker must leave the cell: somebody else will resume it.
func (c *cell) handle(x *call) bool {
	if x.rare != nil && c.shard.storage == nil && c.again(x) {
		x.end()
		return true
	}
	if t := x.traced(); t != nil {
		c.beginTraced(t)
	}
	reply, panicked, err := c.receive(x)
	c.weigh()
	if panicked {
		return c.failed(x)
	}
	if err != nil && c.returnRefused(x, err) {
		return true
	}
	if c.failures > 0 {
		c.failures = 0
	}
	if x.stopSelf {
		c.stops()
		if c.guard(func() { c.behavior.Stop(x) }) {
			return c.failed(x)
		}
		c.lose()
		c.retire = true
		c.mu.Lock()
		c.doing = Receiving // what comes next, if anything is left
		c.mu.Unlock()
	}
	if x.later() == nil {
		x.answer(reply, err)
		x.end()
		return true
	}
	return x.detach()
}

// receive has the entity handle a message. One that is not there is made.
func (c *cell) receive(x *call) (reply []byte, panicked bool, err error) {
	defer c.catch(&panicked)
	if c.shard.storage != nil {
		reply, err = c.receiveDurable(x)
		return reply, false, err
	}
	if c.behavior == nil {
		// Only its traffic activates a proxy's key. An inactive one would count towards MaxLive and displace others.
		if x.mode == protocol.Start && c.shard.rt.cfg.Habits.InUse != nil {
			x.StopSelf()
		}
		c.behavior = c.shard.rt.cfg.Kind.New(x)
		if l := x.later(); l != nil {
			l.behavior = c.behavior
		}
	}
	if x.mode == protocol.Start {
		return nil, false, nil
	}
	reply, err = c.behavior.Receive(x, x.payload)
	return reply, false, err
}

// failed answers for an entity that panicked, and lets it rest before it is made anew.
func (c *cell) failed(x *call) bool {
	c.lose() // before the answer: a retry finds the entity as it is then
	x.answer(nil, errPanicked)
	x.end()
	c.mu.Lock()
	if c.state == dead {
		c.mu.Unlock()
		return false
	}
	if c.failures < 100 {
		c.failures++
	}
	pause := backoff(int(c.failures))
	if x.mode == wake { // nobody else would send it again
		time.AfterFunc(max(pause, retryDelay), func() { c.shard.Wake(c.id, 0) })
	}
	if c.stopping {
		c.mu.Unlock()
		return true
	}
	c.state = resting
	c.mu.Unlock()
	time.AfterFunc(pause, func() { c.resume(resting) })
	return false
}

var errPanicked = errors.New("the entity panicked; it is restarted")

// guard runs entity code and catches its panic.
func (c *cell) guard(f func()) (panicked bool) {
	defer c.catch(&panicked)
	f()
	return false
}

// catch is deferred by what calls entity code.
func (c *cell) catch(panicked *bool) {
	if p := recover(); p != nil {
		*panicked = true
		c.shard.rt.cfg.Panicked()
		c.logger().Error("an entity panicked", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
	}
}

func (c *cell) logger() *slog.Logger {
	return c.shard.rt.cfg.Logger.With("type", c.shard.rt.cfg.Type, "shard", c.shard.id, "entity", c.id)
}
