package entity

import (
	"slices"
	"sync"
)

// admission bounds the workers that the entities of one service can block, so that a slow service leaves workers for
// other types. Further entities wait here in order, without a worker. Those that only have alarms and answers to run
// have slots of their own, so that a backlog of them does not delay callers.
//
// Lock order: slots.mu, then cell.mu.
type admission struct{ callers, background slots }

const (
	callerSlots     = 1024
	backgroundSlots = 512
)

func newAdmission() *admission {
	return &admission{callers: slots{free: callerSlots}, background: slots{free: backgroundSlots}}
}

type slots struct {
	mu      sync.Mutex
	free    int
	waiting []*cell
}

// admit returns the slots of which the worker now holds one for the cell's next message. If it returns false, the
// worker must leave the cell, which runs again when a slot is free.
func (a *admission) admit(c *cell) (*slots, bool) {
	s := &a.callers
	if c.onlyWakes() {
		s = &a.background
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case c.shard.calls.Err() != nil: // it blocks no worker
		return nil, true
	case s.free > 0:
		s.free--
		return s, true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.state == dead:
	case s == &a.background && c.mailbox.first != nil: // a message has just arrived
		c.state, c.doing = queued, Nothing
		c.shard.rt.cfg.Pool.submit(c)
	default:
		c.state, c.doing, c.taken.background = waiting, Nothing, s == &a.background
		s.waiting = append(s.waiting, c)
	}
	return nil, false
}

// onlyWakes reports whether the worker has taken no message of a caller.
func (c *cell) onlyWakes() bool {
	next := min(int(c.next.Load()), len(c.taken.calls))
	return !slices.ContainsFunc(c.taken.calls[next:], func(x call) bool { return x.mode != wake })
}

// waitsInBackground reports whether a new message should take the cell out of the queue for background slots; c.mu is
// held. Its entry there stays, and is skipped.
func (c *cell) waitsInBackground() bool {
	return c.state == waiting && c.taken != nil && c.taken.background
}

// release passes a slot on to the first entity that waits.
func (s *slots) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.waiting) > 0 {
		c := s.waiting[0]
		s.waiting[0], s.waiting = nil, s.waiting[1:]
		if c.resumeWith(s) {
			return
		}
	}
	s.free++
}

// releaseShard lets the entities of a shard run without a slot, once its calls have ended.
func (a *admission) releaseShard(of *shard) {
	for _, s := range [...]*slots{&a.callers, &a.background} {
		s.mu.Lock()
		s.waiting = slices.DeleteFunc(s.waiting, func(c *cell) bool {
			return c.shard == of && c.resumeWith(nil)
		})
		s.mu.Unlock()
	}
}

// resumeWith runs a cell that waits for a slot. It returns false if the cell is dead.
func (c *cell) resumeWith(s *slots) bool {
	c.mu.Lock()
	waits := c.state == waiting
	if waits {
		c.state, c.taken.slot = queued, s
	}
	c.mu.Unlock()
	if waits {
		c.shard.rt.cfg.Pool.submit(c)
	}
	return waits
}
