package entity

import (
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// This file applies package admission to messages: it classifies them, and refuses the asks that would wait too long.
// Tells and asks without a deadline are never refused here.

// IsCaller reports whether a message is neither background work nor an operator's request.
func IsCaller(payload []byte) bool { return classOf(payload) == admission.Caller }

func classOf(payload []byte) admission.Class {
	if len(payload) > 0 {
		switch sharding.Format(payload[0]) {
		case keeper.FormatBatch, keeper.FormatRead, keeper.FormatBulk:
			return admission.Background
		case keeper.FormatAdmin, keeper.FormatData:
			return admission.Urgent
		}
	}
	return admission.Caller
}

// refusals counts the messages that a runtime has not started because of overload.
type refusals struct{ typeWait, entityWait, expired, full atomic.Uint64 }

// maxDeadline is the time from which on a deadline counts as none, as in the region.
const maxDeadline = 24 * time.Hour

// timeLeft returns the time for which a message may wait, or 0 if there is no limit.
func timeLeft(d *protocol.Deliver) time.Duration {
	if d.Mode == protocol.Tell || d.Deadline <= 0 || d.Deadline >= maxDeadline.Milliseconds() {
		return 0
	}
	return time.Duration(d.Deadline) * time.Millisecond
}

// arrival returns the time at which a message arrives, if it has a deadline. Messages that come together share one
// reading of the clock.
func (r *Runtime) arrival(d *protocol.Deliver) admission.Millis {
	if timeLeft(d) == 0 {
		return 0
	}
	if !r.held || r.heldAsks%batch == 0 {
		r.heldAt = admission.MillisOf(r.cfg.Now())
	}
	r.heldAsks++
	return r.heldAt
}

// refuseForType returns why an ask is refused whichever entity it is for, or nil.
func (r *Runtime) refuseForType(d *protocol.Deliver) error {
	left := timeLeft(d)
	if left == 0 || !r.group.Overloaded() {
		return nil
	}
	class, work := classOf(d.Payload), r.workOf(d)
	if !r.group.Refuses(class, work) {
		return nil
	}
	r.refusals.typeWait.Add(1)
	// The caller's node applies a TypeRefusal to other asks, so it must hold for any tenant.
	if work.Tenant != 0 && !r.group.Refuses(class, admission.Work{Timeout: left}) {
		return admission.TenantRefusal(r.group.Wait(class, work.Tenant))
	}
	return admission.TypeRefusal(r.group.Wait(class, 0))
}

// refuse returns why an ask is refused because of the entity's backlog, or nil; c.mu is held.
func (c *cell) refuse(d *protocol.Deliver, class admission.Class, now admission.Millis) error {
	pending := c.pending()
	if pending == 0 {
		c.backlog = admission.Backlog{}
		return nil
	}
	left := timeLeft(d)
	if left == 0 || c.state == parked {
		return nil
	}
	wait := c.backlog.Wait(now, pending, c.pushed-uint32(pending), c.group().CallTime(), left)
	if class == admission.Urgent && c.handling() { // an operator should learn of a turn that hangs
		wait = max(wait, now.Sub(admission.MillisOf(sharding.Instant(c.last.Load()))))
	}
	if !admission.Refuses(wait, left) {
		return nil
	}
	c.shard.rt.refusals.entityWait.Add(1)
	return admission.EntityRefusal(wait, pending)
}

// expired reports whether the deadline of an ask has passed.
func (x *call) expired(now sharding.Instant) bool {
	return x.deadline != 0 && x.deadline.Sub(admission.MillisOf(now)) < 0
}

// withdrawn reports whether the message is an ask whose caller has gone.
func (x *call) withdrawn() bool {
	isAsk := x.mode == protocol.Ask || x.mode == protocol.Start
	return isAsk && x.cell.shard.rt.cfg.Withdrawals.Has(x.sender.Incarnation, x.ask)
}

// skip ends an ask that the worker has claimed and does not start. Its key is not recorded.
func (c *cell) skip(x *call, withdrawn bool) {
	r := c.shard.rt
	r.left(1, x.size())
	c.mu.Lock()
	c.backlog.Skipped()
	c.mu.Unlock()
	if withdrawn { // nobody waits for a reply
		r.cfg.Withdrawals.Skip(x.sender.Incarnation, x.ask)
	} else {
		r.refusals.expired.Add(1)
		r.cfg.NotStarted(x.deliver(), admission.ErrExpired)
	}
	x.end()
}

// hurry exempts the entities of a stopping shard from the limits, once they only have to give up their messages.
func (s *shard) hurry() {
	s.hurried.Store(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.cells { // unordered: all of them stop
		c.mu.Lock()
		c.promote(admission.Urgent)
		c.mu.Unlock()
	}
}
