package entity

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/entity/durablehost"
	"github.com/droverhq/drover/internal/entity/splitter"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/sharding"
)

// A freeze parks the departing entities between two messages, as a lapsed lease does, and their messages stay in the
// mailboxes. A worker marks its cell as running before it looks for a freeze, and the attempt sets the freeze before it
// looks for running cells, so one of them sees the other.

// The levels of a freeze.
const (
	thawed  uint32 = iota
	paused         // the entities keep their state in memory
	stopped        // each is stopped as for a handoff, and then parked
)

const (
	freezePoll = time.Millisecond
	// cellsTogether bounds the work that is done under a shard's lock, and in one go.
	cellsTogether = 1024
	// activeFor is how long an entity that was used is expected to be used again before the freeze.
	activeFor = 100 * time.Millisecond
)

// departure is the entities that leave a parent in one attempt at a split. It implements splitter.Entities.
type departure struct {
	rt         *Runtime
	attempt    *splitter.Attempt
	child      layout.Child
	epoch      sharding.Epoch // of the child
	parent     *shard         // the generation that the attempt began with
	freeze     atomic.Uint32  // its level
	stoppedIDs []string       // the entities that Stop has taken out of memory; parent.mu guards it
}

func (a *departure) Present() bool { return a.rt.find(a.parent.id, a.parent.epoch) != nil }

// Track fills shard.departing. The value of a cell is true while it may run despite a pause.
func (a *departure) Track() {
	s := a.parent
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	for _, c := range s.cells { // unordered: it fills a set
		if s.attempt.Load() != a || s.killed.Load() {
			return
		}
		if s.noteDeparting(c); n%cellsTogether == 0 {
			s.mu.Unlock()
			time.Sleep(time.Microsecond)
			s.mu.Lock()
		}
		n++
	}
}

// noteDeparting adds a cell to shard.departing if it departs; s.mu is held.
func (s *shard) noteDeparting(c *cell) {
	if a := s.attempt.Load(); a != nil && s.id != a.child.ID && a.child.Takes(c.id) {
		if s.departing == nil {
			s.departing = map[*cell]bool{}
		}
		s.departing[c] = false
	}
}

// departingCells returns the departing cells of the parent. It ends their passes.
func (a *departure) departingCells() []*cell {
	s := a.parent
	s.mu.Lock()
	defer s.mu.Unlock()
	cells := make([]*cell, 0, len(s.departing))
	for c, pass := range s.departing { // unordered: each is treated alone
		if cells = append(cells, c); pass {
			s.departing[c] = false
		}
	}
	return cells
}

// Passivate takes durable departing entities out of memory before the freeze, so that it has few to stop.
func (a *departure) Passivate(ctx context.Context) error {
	for range 3 {
		cells := a.departingCells()
		if len(cells) <= cellsTogether {
			break
		}
		for part := range slices.Chunk(cells, cellsTogether) {
			now := a.rt.cfg.Now()
			for _, c := range part {
				if c.last.Load() < int64(now.Add(-activeFor)) && c.isIdle() {
					c.evict(now)
				}
			}
			if err := wait.For(ctx, freezePoll); err != nil {
				return err
			}
		}
	}
	return nil
}

// frozen returns the level of the freeze that holds a cell back.
func (c *cell) frozen() uint32 {
	if a := c.shard.attempt.Load(); a == nil || a.freeze.Load() == thawed {
		return thawed
	}
	c.shard.mu.Lock()
	defer c.shard.mu.Unlock()
	return c.frozenLocked()
}

func (c *cell) frozenLocked() uint32 {
	if pass, departs := c.shard.departing[c]; departs && !pass {
		return c.shard.attempt.Load().freeze.Load()
	}
	return thawed
}

// Pause begins a freeze.
func (a *departure) Pause() bool {
	a.parent.mu.Lock()
	defer a.parent.mu.Unlock()
	if a.parent.aliasPins > 0 {
		return false
	}
	a.freeze.Store(paused)
	return true
}

func (a *departure) All() (all []splitter.Entity) {
	for _, c := range a.departingCells() {
		all = append(all, departingCell{c})
	}
	return all
}

// departingCell implements splitter.Entity.
type departingCell struct{ *cell }

func (c departingCell) ID() string { return c.id }

func (c departingCell) Queue() (queued int, started uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	queued = c.pending()
	started = c.pushed - uint32(queued)
	if !c.hasTell(false) {
		return 0, started
	}
	return queued, started
}

func (c departingCell) Handling() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.handling()
}

func (c departingCell) RunIfAwaited() {
	if !c.isAwaited() {
		return
	}
	s := c.shard
	s.mu.Lock()
	if _, departs := s.departing[c.cell]; departs {
		s.departing[c.cell] = true
	}
	s.mu.Unlock()
	c.unpark()
}

// handling reports whether a worker or Later's function has the cell; c.mu is held.
func (c *cell) handling() bool { return c.state == running || c.state == waiting }

func (c *cell) isAwaited() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state == parked && c.hasCall(func(x *call) bool { return x.Waiting() != "" })
}

// Stop raises the level of the freeze.
func (a *departure) Stop() func(context.Context) error {
	a.freeze.Store(stopped)
	return a.stopAll
}

// stopAll has the workers stop the departing entities, and then waits until their records are committed and their
// tells have left.
func (a *departure) stopAll(ctx context.Context) error {
	var durable []*durablehost.Host
	for cells := a.departingCells(); len(cells) > 0; {
		cells = slices.DeleteFunc(cells, func(c *cell) bool {
			h, done := c.stopForSplit()
			if h != nil {
				durable = append(durable, h)
			}
			return done
		})
		if len(cells) > 0 && wait.For(ctx, freezePoll) != nil {
			return ctx.Err()
		}
	}
	if a.parent.hosts == nil {
		return nil
	}
	return a.parent.hosts.Flush(ctx, durable)
}

// stopForSplit has a worker stop the entity, unless that is done. h is the entity if it is durable.
func (c *cell) stopForSplit() (h *durablehost.Host, done bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state == dead || c.handling() {
		return nil, c.state == dead
	}
	if c.behavior == nil {
		return nil, true
	}
	h = c.host()
	if c.retire = true; c.state == queued {
		c.promote(admission.Urgent)
	} else {
		c.enqueueAs(admission.Urgent)
		c.group().Submit(submission{Task: c})
	}
	return h, false
}

// depart ends what a stopped entity has started, as the end of its shard would. Only its worker calls it.
func (c *cell) depart(h *durablehost.Host) {
	h.CancelWork()
	s := c.shard
	s.mu.Lock()
	a := s.attempt.Load()
	frozen := a != nil && a.freeze.Load() != thawed
	if frozen {
		a.stoppedIDs = append(a.stoppedIDs, c.id)
	}
	s.mu.Unlock()
	if !frozen {
		s.Wake(c.id, 0)
	}
}

// Resume ends a freeze.
func (a *departure) Resume() {
	a.parent.mu.Lock()
	a.freeze.Store(thawed)
	ids := a.stoppedIDs
	a.stoppedIDs = nil
	a.parent.mu.Unlock()
	s := a.rt.find(a.parent.id, a.parent.epoch)
	if s == nil {
		return
	}
	s.unpark()
	for _, id := range ids {
		s.Wake(id, 0)
	}
}

// Transfer moves the messages of the departing entities to the child. The layout has changed, so the
// parent gets no further ones.
func (a *departure) Transfer() {
	r := a.rt
	child := r.find(a.child.ID, a.epoch)
	if s := r.find(a.parent.id, a.parent.epoch); s != nil {
		for _, d := range s.removeDeparting() {
			if d.Mode != wake && child != nil {
				child.enqueue(d, sizeOf(d), admission.MillisOf(r.cfg.Now()))
			} else if r.left(1, sizeOf(d)); d.Mode != wake {
				r.cfg.NotStarted(d, errShardTaken)
			}
		}
		r.meter.split(s, a.child.ID, a.epoch, r.cfg.Now())
		if s.hosts != nil {
			s.hosts.DropMoved()
		}
	}
	if child != nil && child.storage != nil {
		go child.storage.ServeChild()
	}
}

// removeDeparting takes the departing cells out of the shard, and returns their messages.
func (s *shard) removeDeparting() (messages []*protocol.Deliver) {
	s.mu.Lock()
	for c := range s.departing { // unordered: only the messages of one entity have an order
		messages = append(messages, c.abandon()...)
		delete(s.cells, c.id)
		s.rt.live.Add(-1)
	}
	s.departing = nil
	empty := len(s.cells) == 0
	if empty {
		s.emptied()
	}
	last := empty && s.stopping
	s.mu.Unlock()
	if last {
		s.ended()
	}
	return messages
}

// Untrack removes a decided attempt from its shards.
func (a *departure) Untrack() {
	a.rt.changing.Lock()
	defer a.rt.changing.Unlock()
	for _, s := range [...]*shard{a.rt.shards.get(a.parent.id), a.rt.shards.get(a.child.ID), a.parent} {
		if s == nil {
			continue
		}
		s.mu.Lock()
		if s.attempt.CompareAndSwap(a, nil) {
			s.departing = nil
		}
		s.mu.Unlock()
	}
}
