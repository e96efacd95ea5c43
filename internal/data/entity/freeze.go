package entity

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/data/admission"
	"github.com/droverhq/drover/internal/data/durablehost"
	"github.com/droverhq/drover/internal/data/split"
	"github.com/droverhq/drover/sharding/protocol"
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
	// maxStop is how long the departing entities may take to stop and to commit their last records.
	maxStop = 10 * time.Second
	// cellsTogether bounds the work that is done under a shard's lock, and in one go.
	cellsTogether = 1024
	// activeFor is how long an entity that was used is expected to be used again before the freeze.
	activeFor = 100 * time.Millisecond
)

// findDeparting fills shard.departing. The value of a cell is true while it may run despite a pause.
func (s *shard) findDeparting(a *attempt) {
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
func (a *attempt) departingCells() []*cell {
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

// passivateIdle takes durable departing entities out of memory before the freeze, so that it has few to stop.
func (a *attempt) passivateIdle() error {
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
			if err := sleep(a.ctx, freezePoll); err != nil {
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

// pause reports whether a moment has come at which no departing entity handles a message. It first waits for their
// backlogs, and for backups that read them from the parent.
func (a *attempt) pause(patience time.Duration) bool {
	if a.awaitBacklogs() != nil {
		return false
	}
	for !a.beginFreeze() {
		if sleep(a.ctx, splitTick/5) != nil {
			return false
		}
	}
	for until := time.Now().Add(patience); time.Now().Before(until); {
		cells := a.departingCells()
		if !slices.ContainsFunc(cells, (*cell).isHandling) {
			return !a.retriesAfterBurst(cells)
		}
		a.passAwaited(cells)
		if sleep(a.ctx, freezePoll) != nil {
			return false
		}
	}
	cells := a.departingCells()
	switch i := slices.IndexFunc(cells, (*cell).isHandling); {
	case i < 0:
	case cells[i].sampleQueue().queued > 1: // a service gets many messages in one call
		a.reportBacklog(cells[i])
	default:
		a.reportDelay(cells[i], fmt.Sprintf("the handler of entity %.100q is slow", cells[i].id),
			"a slow handler delays a split", "waited", patience)
	}
	return false
}

func (a *attempt) beginFreeze() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.parent.mu.Lock()
	defer a.parent.mu.Unlock()
	if a.ctx.Err() != nil || a.parent.aliasPins > 0 {
		return false
	}
	a.frozenAt = a.rt.cfg.Now()
	a.freeze.Store(paused)
	return true
}

// passAwaited lets the parked entities run for whose reply another entity waits, since that one may be departing too.
func (a *attempt) passAwaited(cells []*cell) {
	for _, c := range cells {
		if !c.isAwaited() {
			continue
		}
		a.parent.mu.Lock()
		if _, departs := a.parent.departing[c]; departs {
			a.parent.departing[c] = true
		}
		a.parent.mu.Unlock()
		c.unpark()
	}
}

func (c *cell) isHandling() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.handling()
}

// handling reports whether a worker or Later's function has the cell; c.mu is held.
func (c *cell) handling() bool { return c.state == running || c.state == waiting }

func (c *cell) isAwaited() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state != parked {
		return false
	}
	awaited := func(x call) bool { return x.rare != nil && x.rare.waiting != "" }
	found := c.left() > 0 && slices.ContainsFunc(c.taken.calls[c.next.Load():], awaited)
	for b := c.mailbox.first; b != nil && !found; b = b.next {
		found = slices.ContainsFunc(b.calls, awaited)
	}
	return found
}

// stop has the workers stop the departing entities, and then waits until their records are committed and their tells
// have left.
func (a *attempt) stop() error {
	var durable []*durablehost.Host
	for cells := a.departingCells(); len(cells) > 0; {
		cells = slices.DeleteFunc(cells, func(c *cell) bool {
			h, done := c.stopForSplit()
			if h != nil {
				durable = append(durable, h)
			}
			return done
		})
		if len(cells) > 0 && sleep(a.ctx, freezePoll) != nil {
			return a.ctx.Err()
		}
	}
	f := a.parent.storage
	if f == nil {
		return nil
	}
	err := f.Wait(a.ctx, f.Latest())
	for err == nil && slices.ContainsFunc(durable, (*durablehost.Host).HoldsOutput) {
		err = sleep(a.ctx, freezePoll)
	}
	return err
}

// limitFreeze aborts an attempt that has not requested the switch in time. Otherwise an entity whose Stop hangs, or a
// child that cannot commit, would keep all departing entities frozen.
func (a *attempt) limitFreeze() {
	if sleep(a.ctx, maxStop) == nil {
		a.step(split.Failed{Why: fmt.Sprint("the departing entities have not stopped and committed within ", maxStop)})
	}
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
		c.shard.rt.group.Submit(c)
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
		s.wake(c.id, 0)
	}
}

// resume ends a freeze; a.mu is held.
func (a *attempt) resume() {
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
		s.wake(id, 0)
	}
}

// switchOver moves the messages of the departing entities to the child; a.mu is held. The layout has changed, so the
// parent gets no further ones.
func (a *attempt) switchOver() {
	r := a.rt
	child := r.find(a.child.ID, a.epoch)
	if s := r.find(a.parent.id, a.parent.epoch); s != nil {
		for _, d := range s.removeDeparting() {
			if d.Mode != wake && child != nil {
				child.enqueue(d, sizeOf(d), admission.MillisOf(r.cfg.Now()))
			} else if r.left(1, sizeOf(d)); d.Mode != wake {
				r.cfg.Unbegun(d, WhyTaken)
			}
		}
		s.forgetDeparted()
	}
	if child != nil && child.storage != nil {
		go child.storage.ServeChild()
	}
	now, level := r.cfg.Now(), slog.LevelDebug
	if now.Sub(a.beganAt) >= logAfter && a.freeze.Load() == stopped {
		level = slog.LevelInfo
	}
	r.cfg.Logger.Log(a.ctx, level, "a shard is split", "type", r.cfg.Type, "shard", a.parent.id, "child", a.child.ID,
		"took", now.Sub(a.beganAt).Round(time.Millisecond), "pause", now.Sub(a.frozenAt).Round(time.Millisecond))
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

// forgetDeparted drops what the parent knows of the entities that it no longer serves.
func (s *shard) forgetDeparted() {
	s.rt.meter.forget(s.id)
	if s.storage != nil {
		s.hosts.DropDeparted(s.serves)
		s.storage.Subscribers.EndDeparted(s.serves)
	}
}

// detach removes a decided attempt from its shards.
func (a *attempt) detach() {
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
