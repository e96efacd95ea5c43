package entity

import (
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/sharding"
)

const (
	// batch bounds how many messages of one entity run before other entities get their turn.
	batch = 64
	// timeSlice bounds the same in time, for messages that are slow.
	timeSlice = 10 * time.Millisecond
	// releaseEvery is for how many messages a worker releases their buffer space at once, and counts them.
	releaseEvery = 16
)

// run is one turn of a worker with a cell: a batch of messages, or one call of a service. It returns the number of
// messages that have begun.
func (c *cell) run(g *grant) (all int) {
	s := c.shard
	most := batch
	if s.rt.cfg.Service != nil {
		most = 1
	}
	// Buffer space is released a few messages at a time, since workers share the counters; and before the last message
	// begins, which may hang.
	var begun, bytes int
	defer func() { s.left(begun, bytes) }()
	for began, now := sharding.Instant(0), sharding.Instant(0); all < most; {
		if all > 0 && c.left() > 0 {
			now = s.rt.cfg.Now()
		} else if at, more := c.take(); more {
			now = at
		} else {
			return all
		}
		if all == 0 || now.Sub(began) >= timeSlice {
			if all > 0 && c.group().Contended() {
				break
			}
			began = now
		}
		phase := s.phase.Load()
		if !c.mayBegin(now, phase) {
			return all
		}
		next := int(c.next.Add(1)) - 1
		if next >= len(c.taken.calls) {
			return all // the shard was killed
		}
		x := &c.taken.calls[next]
		x.observeWait(now)
		if withdrawn := x.withdrawn(); withdrawn || x.deadline != 0 && x.expired(now.Add(g.Margin)) {
			c.skip(x, withdrawn)
			continue
		}
		if s.rt.cfg.Service != nil {
			c.grantTurns(g, x, now)
		}
		c.last.Store(int64(now))
		c.retire = false
		all, begun, bytes = all+1, begun+1, bytes+x.size()
		if next == len(c.taken.calls)-1 || begun == releaseEvery || phase != serving { // a shutdown watches the space
			s.left(begun, bytes)
			begun, bytes = 0, 0
		}
		if !c.handleSampled(x, now) {
			return all
		}
	}
	c.yield()
	return all
}

// mayBegin reports whether a message may begin now. If not, the worker has left the cell.
func (c *cell) mayBegin(now sharding.Instant, phase uint32) bool {
	if !c.shard.mayServe(now) {
		c.park(now)
		return false
	}
	if level := c.frozen(); level != thawed {
		if level == stopped {
			c.shutDown()
		}
		c.retire = false
		c.park(now)
		return false
	}
	if phase == returning {
		c.returnBacklog()
		if _, more := c.take(); more { // otherwise the entity has stopped
			c.yield()
		}
		return false
	}
	return true
}

// take marks the cell as running, and gives the worker messages. It returns false if there are none, or the cell is
// dead: then the worker must leave it.
func (c *cell) take() (now sharding.Instant, more bool) {
	s := c.shard
	for {
		c.mu.Lock()
		if c.state == dead {
			c.mu.Unlock()
			return 0, false
		}
		c.state, c.doing = running, Nothing
		if s.rt.cfg.Service != nil {
			c.gather()
		}
		if c.left() <= 0 {
			c.taken = c.takeChunk()
			c.next.Store(0)
		}
		if c.taken != nil {
			now = s.rt.cfg.Now()
			c.began(Receiving, now)
			c.mu.Unlock()
			return now, true
		}
		if c.retire && !c.stopping && c.behavior != nil && !s.mayServe(s.rt.cfg.Now()) {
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

// yield ends the worker's turn. The cell goes to the end of the queue if it has more to do.
func (c *cell) yield() {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.state == dead:
	case c.pending() == 0 && !c.stopping && !c.retire:
		c.state, c.doing, c.taken = idle, Nothing, nil
	default:
		c.doing = Nothing
		c.enqueue()
	}
}

// enqueue submits a cell that is in no queue, in the class of its most urgent message; c.mu is held.
func (c *cell) enqueue() {
	switch {
	case c.pending() == 0, c.shard.hurried.Load():
		c.enqueueAs(admission.Urgent)
	case c.mailbox.callers > 0, c.left() > 0 && c.taken.callers > 0:
		c.enqueueAs(admission.Caller)
	default:
		c.enqueueAs(admission.Background)
	}
	c.submit()
}

// submit puts a queued cell into the pool's queue; c.mu is held.
func (c *cell) submit() { c.group().Submit(submission{Task: c, Work: c.work()}) }

// enqueueAs marks a cell as queued; c.mu is held. The caller has to submit it.
func (c *cell) enqueueAs(class admission.Class) {
	if c.state = queued; c.class.Load() != uint32(class) {
		c.class.Store(uint32(class))
	}
}

// promote raises the class of a cell, if it is queued; c.mu is held.
func (c *cell) promote(class admission.Class) {
	if c.state == queued && c.class.Load() < uint32(class) {
		c.class.Store(uint32(class))
		c.group().Promote(c, class, c.work())
	}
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
	c.list()
	s.rt.lived.wait(s) // before the check, so that a Resume after it finds the shard
	back := s.mayServe(now) && c.frozenLocked() == thawed
	if !back {
		s.parked = append(s.parked, c)
	}
	s.mu.Unlock()
	if back {
		c.unpark()
	}
}

// unpark goes on after the lease came back.
func (c *cell) unpark() { c.resume(parked) }

func (c *cell) resume(from state) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state != from {
		return
	}
	if from != waiting { // the pause says nothing about the entity's speed
		c.backlog = admission.Backlog{}
	}
	c.enqueue()
}
