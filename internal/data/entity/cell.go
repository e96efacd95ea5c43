package entity

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// cell is one entity with its mailbox. Its state says who may touch it:
//
//	idle ──push──▶ queued ──worker──▶ running ──▶ idle     (its mailbox is empty)
//	                                          ──▶ queued   (a batch is done)
//	                                          ──▶ parked   (there is no lease)
//	                                          ──▶ waiting  (for Later's function, or for admission to a service)
//	                                          ──▶ resting  (after a panic)
//
// A worker takes all messages out of the mailbox together, so that it waits seldom for those who bring more. Each is
// still begun by itself, after a look at the lease: the worker claims it with next. Whoever kills the shard claims all
// that are left, and they count as never begun.
//
// Only the worker that runs it touches behavior and failures. Lock order: shard.mu, then cell.mu, then Cache.mu.
type cell struct {
	// What the worker reads and writes with each message lies apart from what those who bring messages do: on two
	// processors neither has to wait for the other's copy.
	shard    *shard
	id       string
	behavior sharding.Behavior
	taken    *bag         // out of the mailbox; only a worker sets it, and reads it without the lock
	next     atomic.Int32 // the first of taken that nobody has claimed
	failures uint8
	retire   bool         // passivate once the mailbox is empty; only the worker sets it, if there is one
	last     atomic.Int64 // sharding.Instant at which its last message began, or its Stop

	mu       sync.Mutex
	state    state
	stopping bool
	poked    bool   // a wake is in the mailbox
	doing    Doing  // what entity code is being called for, since last
	pushed   uint32 // counts the messages that the mailbox has taken
	mailbox  mailbox
	known    known
	named    sharding.Instant // the last for which the log has named it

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

// batch bounds how many messages of one entity run before others have their turn.
const batch = 64

// together is for how many messages a cell gives back their room at once, and counts them.
const together = 16

// none is next of a cell whose messages are all claimed.
const none = math.MaxInt32 / 2

// push adds a message; the shard's lock is held. The payload is kept, the deliver is not. ok is false if the entity
// has used up its share of the buffers. If wake is true the caller has to submit the cell.
func (c *cell) push(d *protocol.Deliver, sender *sharding.Member) (wake, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	messages, bytes := c.mailbox.messages, c.mailbox.bytes
	if messages > 0 && c.taken != nil {
		messages, bytes = messages+len(c.taken.calls), bytes+c.taken.bytes
	}
	if !c.shard.rt.cfg.Room.Admits(messages, bytes, 0) { // the message has taken its room already
		return false, false
	}
	c.mailbox.add().fill(c, d, sender)
	c.mailbox.charge(sizeOf(d))
	c.pushed++
	c.shard.stampArrival(c.mailbox.last)
	if c.state != idle && !c.waitsInBackground() {
		return false, true
	}
	c.state = queued
	return true, true
}

// stop makes the entity end once its mailbox is empty; the shard's lock is held.
func (c *cell) stop() {
	c.mu.Lock()
	c.stopping = true
	wake := c.state == idle || c.state == resting
	if wake {
		c.state = queued
	}
	c.mu.Unlock()
	if wake {
		c.shard.rt.cfg.Pool.submit(c)
	}
}

func (c *cell) isIdle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state != idle {
		return false
	}
	k, keeps := c.behavior.(*keeping) // no worker has the cell
	return !keeps || !k.waits()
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
	wake := c.state == idle
	if wake {
		c.state, c.retire = queued, true
	}
	c.mu.Unlock()
	if wake {
		c.shard.rt.cfg.Pool.submit(c)
	}
}

// unpark goes on after the lease came back.
func (c *cell) unpark() { c.resume(parked) }

func (c *cell) resume(from state) {
	c.mu.Lock()
	wake := c.state == from
	if wake {
		c.state = queued
	}
	c.mu.Unlock()
	if wake {
		c.shard.rt.cfg.Pool.submit(c)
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

// claimAll removes the messages that have not begun, and passes them to f in order; c.mu is held.
func (c *cell) claimAll(f func(*call)) {
	each := func(calls []call) {
		for i := range calls {
			f(&calls[i])
		}
	}
	if next := int(c.next.Swap(none)); c.taken != nil && next < len(c.taken.calls) {
		each(c.taken.calls[next:])
	}
	for b := c.mailbox.take(); b != nil; b = c.mailbox.take() {
		each(b.calls)
	}
}

// run is called by a worker. It gives the number of messages that have begun.
func (c *cell) run() (all int) {
	s := c.shard
	// Room is given back a few messages at a time, since workers share the counters; and before the last one begins,
	// which may hang.
	var begun, bytes int
	var slot *slots
	admission := s.rt.admission
	if admission != nil && c.taken != nil {
		slot, c.taken.slot = c.taken.slot, nil
	}
	defer func() {
		if s.left(begun, bytes); slot != nil {
			slot.release()
		}
	}()
	for ; all < batch; all++ {
		var now sharding.Instant
		if all > 0 && c.left() > 0 && admission == nil {
			now = s.rt.cfg.Now()
		} else if at, more := c.take(); more {
			now = at
		} else {
			return all
		}
		if !s.covered(now) {
			c.park(now)
			return all
		}
		if level := c.frozen(); level != thawed {
			if level == stopped {
				c.shutDown()
			}
			c.retire = false
			c.park(now)
			return all
		}
		phase := s.phase.Load()
		if phase == returning {
			c.returnBacklog()
			if _, more := c.take(); more && c.leave(queued) { // otherwise the entity has stopped
				s.rt.cfg.Pool.submit(c)
			}
			return all
		}
		if admission != nil && slot == nil {
			var admitted bool
			if slot, admitted = admission.admit(c); !admitted {
				return all
			}
		}
		next := int(c.next.Add(1)) - 1
		if next >= len(c.taken.calls) {
			return all // the shard was killed
		}
		x := &c.taken.calls[next]
		c.last.Store(int64(now))
		c.retire = false
		begun++
		bytes += x.size()
		if next == len(c.taken.calls)-1 || begun == together || phase != serving { // a shutdown watches the room
			s.left(begun, bytes)
			begun, bytes = 0, 0
		}
		if !c.handleSampled(x, now) {
			return all + 1
		}
	}
	if c.leave(queued) {
		s.rt.cfg.Pool.submit(c)
	}
	return all
}

// left counts the messages of taken that nobody has claimed. Any caller but the worker holds c.mu.
func (c *cell) left() int {
	if c.taken == nil {
		return 0
	}
	return len(c.taken.calls) - int(c.next.Load())
}

// take has the worker run the cell, with messages that wait. It returns false if there are none, or the cell is dead:
// then the worker must leave it.
func (c *cell) take() (now sharding.Instant, more bool) {
	s := c.shard
	for {
		c.mu.Lock()
		if c.state == dead {
			c.mu.Unlock()
			return 0, false
		}
		c.state, c.doing = running, Nothing
		if s.rt.admission != nil {
			c.gather()
		}
		if c.left() <= 0 {
			c.taken = c.takeBag()
			c.next.Store(0)
		}
		if c.taken != nil {
			now = s.rt.cfg.Now()
			c.began(Receiving, now)
			c.mu.Unlock()
			return now, true
		}
		if c.retire && !c.stopping && c.behavior != nil && !s.covered(s.rt.cfg.Now()) {
			c.retire = false // the lease has lapsed since it was found idle
		}
		if !c.stopping && !c.retire {
			c.state = idle
			c.mu.Unlock()
			return 0, false
		}
		c.mu.Unlock()
		if c.finish() {
			return 0, false
		}
	}
}

// leave ends the worker's turn. It returns false if the cell is dead.
func (c *cell) leave(to state) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state == dead {
		return false
	}
	c.state = to
	return true
}

// park leaves the cell to the next Extend, unless that has come already.
func (c *cell) park(now sharding.Instant) {
	c.mu.Lock()
	if c.state == dead {
		c.mu.Unlock()
		return
	}
	c.state, c.doing = parked, Nothing
	c.mu.Unlock()
	s := c.shard
	s.mu.Lock()
	s.rt.lived.wait(s) // before the check, so that a Resume after it finds the shard
	back := s.covered(now) && c.frozenLocked() == thawed
	if !back {
		s.parked = append(s.parked, c)
	}
	s.mu.Unlock()
	if back {
		c.unpark()
	}
}

// shutDown stops the entity, if it is in memory. Only the worker calls it.
func (c *cell) shutDown() {
	if c.behavior == nil {
		return
	}
	c.stops()
	k, durable := c.behavior.(*keeping)
	departs := durable && c.frozen() == stopped
	if durable && c.shard.rt.cfg.Service != nil && (departs || c.shard.leaves()) {
		c.guard(func() { k.handOver(&call{cell: c, mode: wake, sender: &nobody}) })
	}
	c.guard(func() { c.behavior.Stop(&call{cell: c, over: true}) })
	if c.lose(); departs {
		k.depart()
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
		reply, err = c.keeps(x)
		return reply, false, err
	}
	if c.behavior == nil {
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
		time.AfterFunc(max(pause, lookAgain), func() { c.shard.wake(c.id, 0) })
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
