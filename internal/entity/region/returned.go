package region

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/entity/ordering"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A handoff does not wait for long mailboxes. The runtime returns the messages that still wait in them, and the region
// renumbers them and forwards them ahead of its queue.

// Returned is the event that precedes ShardStopped in a handoff. Messages were delivered to the shard under its own
// numbers, and no entity has handled them. Those of one entity are in order. Each Deadline is the time that remains,
// in milliseconds. The region owns them from here on.
type Returned struct {
	Shard    sharding.ShardID
	Epoch    sharding.Epoch
	Messages []*protocol.Deliver
}

func (Returned) RegionEvent() {}

// mailboxBudget is a Budget that also bounds the mailboxes. A returned message still has its capacity in it, which
// passes to the region. With any other Budget, the region takes the capacity.
type mailboxBudget interface{ BoundsMailboxes() }

// returnedTimeout bounds the wait of a returned ask that has no deadline.
const returnedTimeout = 30 * time.Second

func (r *Region) returned(ev Returned) {
	sh := r.shard(ev.Shard)
	if sh == nil {
		return
	}
	refuse := func(d *protocol.Deliver, why string) {
		r.buffers.free(sh, chargeOf(d))
		r.out.reject(sh, d, why)
	}
	_, hasCapacity := r.buffers.budget.(mailboxBudget)
	var front []ordering.Message
	for _, d := range ev.Messages {
		// One hop, so that no owner takes the new number for the sender's own.
		d.Epoch, d.Origin, d.Hops = ev.Epoch, 0, 1
		m := ordering.Message{Deliver: d, From: r.cfg.Self, Epoch: ev.Epoch, At: r.now}
		if d.Mode != protocol.Tell {
			d.Deadline = cmp.Or(d.Deadline, returnedTimeout.Milliseconds())
			m.Deadline = r.now.Add(time.Duration(d.Deadline) * time.Millisecond)
		}
		c := chargeOf(d)
		reserved := hasCapacity || r.buffers.budget.Take(c.bytes, false)
		if !reserved {
			r.out.reject(sh, d, DeadBufferFull)
			continue
		}
		r.buffers.add(sh, c) // the mailbox has admitted it, so the shares do not apply again
		switch {
		case sh.state != stopping || sh.epoch != ev.Epoch:
			refuse(d, DeadOvertaken)
		case r.quota.Window(&sh.receiver, d.Sender, r.cfg.Self, r.now) == nil:
			refuse(d, DeadUnknownSender)
		default:
			front = append(front, m)
		}
	}
	front, excess := sh.receiver.Renumber(front)
	for _, m := range excess {
		refuse(m.Deliver, DeadOvertaken)
	}
	if len(front) > 0 {
		sh.arrived = append(front, sh.arrived...)
		r.timers.set(sh, r.now)
	}
}

// BufferedTells counts the tells that wait in this region for an owner, a connection or their turn.
func (r *Region) BufferedTells() (tells int) {
	count := func(messages ...ordering.Message) {
		for _, m := range messages {
			if m.Deliver != nil && m.Deliver.Mode == protocol.Tell {
				tells++
			}
		}
	}
	for _, m := range r.early.ahead {
		count(m.Message)
	}
	for i := range r.shards {
		sh := &r.shards[i]
		count(sh.arrived...)
		for _, m := range sh.ahead {
			count(m.Message)
		}
		for _, w := range sh.receiver.Blocked() {
			count(w.Held()...)
		}
		for _, m := range sh.unsent {
			if m.Mode == protocol.Tell {
				tells++
			}
		}
	}
	return tells
}

// HasToForward reports whether messages wait here for the next owner of a shard, unless that waits for its state.
func (r *Region) HasToForward() bool {
	for i := range r.shards {
		sh := &r.shards[i]
		if sh.state == idle && sh.record.State != protocol.Waiting &&
			slices.ContainsFunc(sh.arrived, func(m ordering.Message) bool { return m.Deliver != nil }) {
			return true
		}
	}
	return false
}
