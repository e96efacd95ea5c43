package region

import (
	"slices"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// refuse ends a numbered message that was surely not begun: a Tell is a dead letter, an Ask gets Unavailable (I13).
// Its number is noted, so that no hold waits for it.
func (r *Region) refuse(sh *shard, w waiting, why string) {
	d := w.d
	if s := r.enter(sh, d.Sender, w.from); s != nil {
		r.settleSpan(s, d.Seq, d.Seq)
	}
	r.reject(sh, d, why)
}

// reject is refuse for a message whose number no hold waits for.
func (r *Region) reject(sh *shard, d *protocol.Deliver, why string) {
	if d.Mode == protocol.Tell {
		r.emit(DeadLetter{Deliver: d, Reason: why})
		return
	}
	reply := unavailableReply(d.Ask, why)
	if sh.routable() {
		reply.Home = &protocol.MovedTo{
			Type:  r.cfg.Type,
			Shard: sh.home.Shard,
			Owner: sh.home.Owner,
			Epoch: sh.home.Epoch,
		}
	}
	r.reply(d.Sender, reply)
}

// refuseUnsent ends a message that has no number yet.
func (r *Region) refuseUnsent(id sharding.ShardID, m *Submitted, why string) {
	if m.Mode == protocol.Tell {
		r.emit(DeadLetter{Reason: why, Deliver: &protocol.Deliver{
			Type:    r.cfg.Type,
			Shard:   id,
			Sender:  r.cfg.Self,
			Mode:    m.Mode,
			Command: m.Command,
			Entity:  m.Entity,
			Payload: m.Payload,
		}})
		return
	}
	r.emit(ReplyLocal{Reply: unavailableReply(m.Ask, why)})
}

// over says that a message with a deadline is to wait no longer.
func (r *Region) over(deadline sharding.Instant) bool {
	return deadline != 0 && (r.forsaken || r.now >= deadline)
}

// expire ends buffered messages whose deadline has passed, or for which nothing is left to wait for.
func (r *Region) expire(sh *shard) {
	why := DeadDeadline
	if r.forsaken {
		why = DeadForsaken
	}
	cutOff := slices.Contains(r.unreachable, sh.home.Owner) && !r.cfg.Off.Refusal
	sh.unsent = slices.DeleteFunc(sh.unsent, func(u unsent) bool {
		if !r.over(u.m.Deadline) && (!cutOff || u.m.Deadline == 0) {
			return false
		}
		r.free(sh, u.m.charge())
		r.refuseUnsent(sh.home.Shard, &u.m, why)
		return true
	})
	expired := false
	past := func(w waiting) bool {
		if w.d == nil || !r.over(w.until) {
			return false
		}
		expired = true
		r.free(sh, chargeOf(w.d))
		r.refuse(sh, w, why)
		return true
	}
	sh.arrived = slices.DeleteFunc(sh.arrived, past)
	for _, w := range r.takeAhead(sh, func(w *waiting) bool {
		return r.over(w.until) || r.now >= w.at.Add(forgetAfter)
	}) {
		switch {
		case w.d == nil:
		case r.over(w.until):
			r.refuse(sh, w, why)
		default:
			r.refuse(sh, w, DeadMisrouted)
		}
	}
	for _, m := range sh.sortedSenders() {
		s := sh.senders[m]
		s.held = slices.DeleteFunc(s.held, past)
		if expired && sh.stage == serving && !sh.suspended {
			r.drain(sh, s)
		}
	}
	if expired {
		r.pump(sh)
	}
}

func (r *Region) late(d *protocol.Deliver) {
	r.stats.Late++
	r.emit(DeadLetter{Deliver: d, Reason: DeadLate})
}

var deadCodes = map[string]reason.Code{
	DeadDeadline: reason.Deadline, DeadForsaken: reason.NoSuccessor, DeadWaiting: reason.StoreOffline,
}

// unavailableReply returns the reply to an Ask that ends for one of the reasons of a DeadLetter.
func unavailableReply(ask uint64, why string) protocol.Reply {
	code := max(deadCodes[why], reason.Other)
	return protocol.Reply{Ask: ask, Status: protocol.StatusUnavailable, Reason: uint8(code), Payload: []byte(why)}
}
