package region

import (
	"slices"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/entity/ordering"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// refuse ends a numbered message that has not started, and settles its number so that no hold waits for it. A notice is
// just dropped, and a hold that waits for it ends by its timeout.
func (r *Region) refuse(sh *shard, m ordering.Message, why string) {
	d := m.Deliver
	if d == nil {
		return
	}
	w := r.quota.Window(&sh.receiver, d.Sender, m.From, r.now)
	if w != nil {
		w.Settle(ordering.Range{From: d.Seq, To: d.Seq})
	}
	r.out.reject(sh, d, why)
}

// reject makes a tell a dead letter, and answers an ask with Unavailable (I13).
func (o *outbox) reject(sh *shard, d *protocol.Deliver, why string) {
	if d.Mode == protocol.Tell {
		o.emit(DeadLetter{Deliver: d, Reason: why})
		return
	}
	reply := unavailableReply(d.Ask, why)
	if rec := &sh.record; sh.routable() {
		reply.Home = &protocol.MovedTo{Type: o.cfg.Type, Shard: rec.Shard, Owner: rec.Owner, Epoch: rec.Epoch}
	}
	o.reply(d.Sender, reply)
}

// rejectUnsent is reject for a message that has no number yet.
func (o *outbox) rejectUnsent(id sharding.ShardID, m *Submitted, why string) {
	if m.Mode == protocol.Tell {
		o.emit(DeadLetter{Reason: why, Deliver: &protocol.Deliver{
			Type:    o.cfg.Type,
			Shard:   id,
			Sender:  o.cfg.Self,
			Mode:    m.Mode,
			Command: m.Command,
			Entity:  m.Entity,
			Payload: m.Payload,
		}})
		return
	}
	o.emit(ReplyLocal{Reply: unavailableReply(m.Ask, why)})
}

// isOverdue reports whether a message with that deadline is to wait no longer.
func (r *Region) isOverdue(deadline sharding.Instant) bool {
	return deadline != 0 && (r.forsaken || r.now >= deadline)
}

// expiryReason returns why a message that is overdue, or has waited too long for the map, is refused.
func (r *Region) expiryReason(overdue bool) string {
	switch {
	case !overdue:
		return DeadMisrouted
	case r.forsaken:
		return DeadForsaken
	}
	return DeadDeadline
}

// hasExpiredAhead reports whether a message is to wait for the map no longer.
func (r *Region) hasExpiredAhead(m *ordering.Message) bool {
	return r.isOverdue(m.Deadline) || r.now >= m.At.Add(forgetAfter)
}

// expire refuses the buffered messages that are overdue, and the asks for an owner that is unreachable.
func (r *Region) expire(sh *shard) {
	why := r.expiryReason(true)
	unreachable := slices.Contains(r.peers.unreachable, sh.record.Owner) && !r.cfg.Off.Refusal
	sh.unsent = slices.DeleteFunc(sh.unsent, func(m Submitted) bool {
		if !r.isOverdue(m.Deadline) && (!unreachable || m.Deadline == 0) {
			return false
		}
		r.buffers.free(sh, m.charge())
		r.out.rejectUnsent(sh.record.Shard, &m, why)
		return true
	})
	expired := false
	refuseOverdue := func(m ordering.Message) bool {
		if m.Deliver == nil || !r.isOverdue(m.Deadline) {
			return false
		}
		expired = true
		r.buffers.free(sh, chargeOf(m.Deliver))
		r.refuse(sh, m, why)
		return true
	}
	sh.arrived = slices.DeleteFunc(sh.arrived, refuseOverdue)
	for _, m := range r.buffers.takeAhead(sh, r.hasExpiredAhead) {
		r.refuse(sh, m, r.expiryReason(r.isOverdue(m.Deadline)))
	}
	for _, w := range sh.receiver.Windows() {
		w.DeleteHeld(refuseOverdue)
		if expired && sh.active() {
			r.release(sh, w)
		}
	}
	if expired {
		r.processArrived(sh)
	}
}

func (r *Region) dropLate(d *protocol.Deliver) {
	r.stats.Late++
	r.out.emit(DeadLetter{Deliver: d, Reason: DeadLate})
}

var deadCodes = map[string]reason.Code{
	DeadDeadline: reason.Deadline, DeadForsaken: reason.NoSuccessor, DeadWaiting: reason.StoreOffline,
}

// unavailableReply returns the reply to an Ask that ends for one of the reasons of a DeadLetter.
func unavailableReply(ask uint64, why string) protocol.Reply {
	code := max(deadCodes[why], reason.Other)
	return protocol.Reply{Ask: ask, Status: protocol.StatusUnavailable, Reason: uint8(code), Payload: []byte(why)}
}
