package region

import (
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/entity/ordering"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// successor returns where this node forwards what has arrived under an epoch, if that is known.
func (r *Region) successor(sh *shard, epoch sharding.Epoch) (ordering.Successor, bool) {
	usable := sh.routable() && sh.record.Owner != r.cfg.Self && !r.peers.isGone(sh.record.Owner)
	return sh.forwarder.Successor(epoch, &sh.record, usable, r.now)
}

// connectSuccessor is successor, but also requires a stream to it, and asks for one if necessary.
func (r *Region) connectSuccessor(sh *shard, epoch sharding.Epoch) (ordering.Successor, bool) {
	to, ok := r.successor(sh, epoch)
	return to, ok && r.peers.connect(to.Member, r.now)
}

// forwardArrived forwards the queue of an idle shard from the front, as far as it can.
func (r *Region) forwardArrived(sh *shard) {
	for len(sh.arrived) > 0 {
		epoch, rec := sh.arrived[0].Epoch, &sh.record
		to, ok := r.connectSuccessor(sh, epoch)
		misrouted := to.Member.IsZero() && rec.Epoch == epoch && !rec.Owner.IsZero() && rec.Owner != r.cfg.Self
		if !ok && !misrouted {
			return
		}
		m := r.buffers.pop(sh)
		switch {
		case ok && m.Deliver != nil:
			r.forward(sh, m, to)
		case ok:
			r.out.relay(sh, to, m.Notice)
		case m.Deliver != nil:
			r.refuse(sh, m, DeadMisrouted)
		}
	}
	r.forwardSettled(sh)
}

func (r *Region) forward(sh *shard, m ordering.Message, to ordering.Successor) {
	switch d := m.Deliver; {
	case sh.receiver.IsLate(d, sh.epoch):
		r.dropLate(d)
	case ordering.Overtaken(d, to.Chain):
		r.refuse(sh, m, DeadOvertaken)
	case d.Hops >= protocol.MaxHops:
		r.refuse(sh, m, DeadHops)
	default:
		if d.Deadline > 0 && m.Deadline > 0 {
			d.Deadline = millisUntil(m.Deadline, r.now)
		}
		sh.forwarder.Forwarded(m)
		to.Address(d)
		r.out.emit(&Transmit{To: to.Member, Message: d})
	}
}

// forwardSettled follows the last forwarded message. It tells the successor what this node knows will not arrive.
func (r *Region) forwardSettled(sh *shard) {
	for _, w := range sh.receiver.Windows() {
		if len(w.Settled()) == 0 {
			continue
		}
		to, ok := r.connectSuccessor(sh, sh.epoch)
		if !ok {
			return
		}
		givenUp, settled := sh.receiver.TakeSettled(w)
		for i, numbers := range slices.Concat(givenUp, settled) {
			isConfirmed := i >= len(givenUp)
			r.out.relay(sh, to, r.out.notice(sh.record.Shard, sh.epoch, w.Sender(), numbers, isConfirmed))
		}
	}
	// These come last: they end all waits, and a gap that is not settled by then counts as unconfirmed.
	if closed := r.peers.closed; sh.closedDue && len(closed) > 0 {
		to, ok := r.connectSuccessor(sh, sh.epoch)
		if !ok {
			return
		}
		for _, m := range slices.SortedFunc(maps.Keys(closed), protocol.CompareMembers) {
			if closed[m] >= sh.grantedAt {
				r.out.notifyClosed(to, sh.record.Shard, m)
			}
		}
	}
	sh.closedDue = false
}
