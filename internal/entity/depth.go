package entity

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/sharding"
)

// This file measures mailboxes: how many messages wait in them, and for how long.

// depth counts the messages of a shard that have not started, without a visit to each entity. The counters cover the
// chunks in mailboxes. A worker claims the messages of a chunk that it has taken without touching them, so the rest of
// such a chunk is read from its cell. Only a cell that is listed can have a rest.
type depth struct {
	// The shard's lock guards these.
	added  uint64
	listed []*cell // have got a message while they were not idle, or were parked; removed once they have none

	removed atomic.Uint64
}

// countArrival counts a new message, before the cell leaves the idle state; the locks of the shard and the cell are
// held.
func (c *cell) countArrival() {
	c.shard.depth.added++
	if c.state != idle {
		c.list()
	}
}

// list adds the cell to depth.listed; the shard's lock is held.
func (c *cell) list() {
	if !c.listed {
		c.listed = true
		c.shard.depth.listed = append(c.shard.depth.listed, c)
	}
}

// takeChunk takes the first chunk out of the mailbox, if there is one; c.mu is held.
func (c *cell) takeChunk() *chunk {
	b := c.mailbox.take()
	if b != nil {
		c.shard.depth.removed.Add(uint64(len(b.calls)))
	}
	return b
}

// backlog returns the number of the shard's messages that have not started. It calls visit, unless that is nil, for
// each listed cell that has some, with c.mu held.
func (s *shard) backlog(visit func(*cell)) (messages int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := &s.depth
	d.listed = slices.DeleteFunc(d.listed, func(c *cell) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		messages += max(c.left(), 0)
		if c.listed = c.pending() > 0; c.listed && visit != nil {
			visit(c)
		}
		return !c.listed
	})
	if len(d.listed) == 0 {
		d.listed = nil
	}
	return messages + int(d.added-d.removed.Load())
}

// Backlog returns the number of messages in the type's mailboxes that have not started.
func (r *Runtime) Backlog() (messages int) {
	for _, s := range r.lived.all() { // unordered: only counts
		messages += s.backlog(nil)
	}
	return messages
}

// stampArrival notes the time in a sample of the messages; the locks of the shard and the cell are held.
func (s *shard) stampArrival(b *chunk) {
	m := s.rt.meter
	if m == nil || uint32(s.depth.added)&m.hot.Mask() != 0 {
		return
	}
	x := &b.calls[len(b.calls)-1]
	if x.rare == nil {
		x.rare = &rare{}
	}
	x.rare.arrived = s.rt.cfg.Now()
}

// observeWait records how long a message has waited that starts or expires now, if it is in the sample.
func (x *call) observeWait(now sharding.Instant) {
	if x.rare != nil && x.rare.arrived != 0 {
		x.cell.shard.rt.recordWait(now.Sub(x.rare.arrived))
	}
}

func (r *Runtime) recordWait(d time.Duration) {
	d = max(d, 0)
	r.activity.waits.Add(d, 1)
	if r.cfg.Waits != nil {
		r.cfg.Waits.Observe(d)
	}
}

// Mailbox describes what keeps a new message from starting at one entity.
type Mailbox struct {
	Backlog int           // messages that have not started
	Turn    time.Duration // for which the current turn has been running, or waiting in Later; 0 if there is none
	Paused  bool          // the entity waits for its shard's lease, or for a split
}

// Mailbox describes an entity without sending it a message. It is zero if the entity is not in memory.
func (r *Runtime) Mailbox(id sharding.ShardID, entity string) Mailbox {
	s := r.shards.get(id)
	if s == nil {
		return Mailbox{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.cells[entity]
	if c == nil {
		return Mailbox{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return Mailbox{Backlog: c.pending(), Turn: c.turnTime(r.cfg.Now()), Paused: c.state == parked}
}

// turnTime returns the duration of the current turn so far, or 0; c.mu is held.
func (c *cell) turnTime(now sharding.Instant) time.Duration {
	if !c.handling() || c.doing == Nothing {
		return 0
	}
	return max(now.Sub(sharding.Instant(c.last.Load())), 0)
}
