package entity

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/entity/durablehost"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A shard that stops first works on its mailboxes for a grace period. What follows depends on why it stops:
//
//   - In a handoff, each entity returns the messages that it has not begun, and the region forwards them to the next
//     owner. Open calls to a service are abandoned, which changes nothing, and their messages return too.
//   - Without a next owner, the entities empty their mailboxes. Calls to a service are abandoned once no tell is left.
//     That includes a handoff during a shutdown, if no other node can take the shard.
//
// The messages that a child has inherited in a split have their parent's sequence numbers, and cannot be forwarded in
// order. The grace period lasts until no such tell is left. A split keeps them few; see splitter/pause.go.

// The phases of a shard.
const (
	serving uint32 = iota
	finishing
	returning
)

const (
	// handoffGrace is enough for healthy entities to empty their mailboxes.
	handoffGrace = time.Second
	gracePoll    = 100 * time.Millisecond
)

// Stop ends every entity of the shard once it has handled what is in its mailbox, then calls Stopped.
func (r *Runtime) Stop(id sharding.ShardID, epoch sharding.Epoch) { r.stop(id, epoch, false) }

// HandOff is Stop for a shard that gets another owner. It passes what is left in the mailboxes after the grace period
// to Returned.
func (r *Runtime) HandOff(id sharding.ShardID, epoch sharding.Epoch) { r.stop(id, epoch, true) }

func (r *Runtime) stop(id sharding.ShardID, epoch sharding.Epoch, handOff bool) {
	r.changing.Lock()
	s := r.find(id, epoch)
	if s == nil {
		r.changing.Unlock()
		r.cfg.Stopped(id, epoch)
		return
	}
	s.mu.Lock()
	s.stopping = true
	s.phase.Store(finishing)
	r.changing.Unlock()
	for _, c := range s.cells {
		c.stop()
	}
	empty := len(s.cells) == 0
	s.mu.Unlock()
	if empty {
		s.ended()
	} else if handOff || s.calls != nil {
		grace := handoffGrace
		if r.cfg.HandOffTimeout > 0 {
			grace = min(grace, r.cfg.HandOffTimeout/2)
		}
		time.AfterFunc(grace, func() { s.endGrace(handOff) })
	}
}

func (s *shard) endGrace(handOff bool) {
	if s.killed.Load() {
		return
	}
	hasSuccessor := s.rt.cfg.HasSuccessor
	forward := handOff && (hasSuccessor == nil || hasSuccessor(s.id))
	if s.hasTell(forward) {
		time.AfterFunc(gracePoll, func() { s.endGrace(handOff) })
		return
	}
	if forward {
		s.phase.Store(returning)
	}
	if s.calls != nil {
		s.endCalls()
	}
	if forward || s.calls != nil {
		s.hurry()
	}
}

// HasTells reports whether any entity is handling a tell, or has one in its mailbox.
func (r *Runtime) HasTells() bool {
	return slices.ContainsFunc(r.shards.all(), func(s *shard) bool { return s.hasTell(false) })
}

// Stopping reports whether a shard has begun to stop, and has not ended yet.
func (r *Runtime) Stopping() bool {
	return slices.ContainsFunc(r.shards.all(), func(s *shard) bool { return s.phase.Load() != serving })
}

// hasTell reports whether a tell is waiting or being handled.
func (s *shard) hasTell(onlyInherited bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.cells { // unordered: any one will do
		c.mu.Lock()
		found := c.hasTell(onlyInherited)
		c.mu.Unlock()
		if found {
			return true
		}
	}
	return false
}

// hasTell is shard.hasTell for one entity; c.mu is held.
func (c *cell) hasTell(onlyInherited bool) bool {
	return c.hasCall(func(x *call) bool { return x.mode == protocol.Tell && (x.inherited() || !onlyInherited) })
}

// hasCall reports whether a message matches that is waiting or being handled; c.mu is held.
func (c *cell) hasCall(match func(*call) bool) (found bool) {
	search := func(calls []call) {
		for i := 0; i < len(calls) && !found; i++ { // no copy, because the worker writes other fields
			found = match(&calls[i])
		}
	}
	if c.taken != nil {
		next := min(int(c.next.Load()), len(c.taken.calls))
		if c.state == running {
			next = max(next-1, 0)
		}
		search(c.taken.calls[next:])
	}
	for b := c.mailbox.first; b != nil && !found; b = b.next {
		search(b.calls)
	}
	return found
}

// runsTell reports whether the entity is in the handler of a tell.
func (c *cell) runsTell() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := int(c.next.Load())
	return c.state == running && c.taken != nil && next > 0 && next <= len(c.taken.calls) &&
		c.taken.calls[next-1].mode == protocol.Tell
}

// returnBacklog empties the mailbox of a shard that is returning. Only the worker calls it.
func (c *cell) returnBacklog() {
	s := c.shard
	var refused []*protocol.Deliver
	s.mu.Lock()
	c.mu.Lock()
	c.claimAll(func(x *call) {
		if x.mode != wake && !x.inherited() {
			s.returned = append(s.returned, x.deliver())
			return
		}
		if s.rt.left(1, x.size()); x.mode != wake { // the index still says when a wake is due
			refused = append(refused, x.deliver())
		}
	})
	c.mu.Unlock()
	s.mu.Unlock()
	for _, d := range refused {
		s.rt.cfg.NotStarted(d, errShardTaken)
	}
}

// returnRefused reports whether it has returned a message that has failed without changing anything. It does not if
// later messages were handled in the same call of a service, because they would overtake it.
func (c *cell) returnRefused(x *call, err error) bool {
	s := c.shard
	if !durablehost.IsNotStarted(err) || x.inherited() || s.phase.Load() != returning {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if next := int(c.next.Load()); s.killed.Load() || next > len(c.taken.calls) || x != &c.taken.calls[next-1] {
		return false
	}
	s.returned = append(s.returned, x.deliver())
	s.rt.cfg.Room.Give(-1, -x.size(), false) // it gave up its room when it began, and gets it back even if none is free
	if t := x.traced(); t != nil {
		t.handler.End(err)
	}
	x.end()
	return true
}

// takeReturned removes the messages that the entities have returned. They keep their room, so that newer messages
// cannot displace them.
func (s *shard) takeReturned() []*protocol.Deliver {
	s.mu.Lock()
	defer s.mu.Unlock()
	messages := s.returned
	s.returned = nil
	return messages
}
