package region

import (
	"time"

	"github.com/droverhq/drover/internal/entity/ordering"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Submit is Step(at, Submitted) without the detours: commands are appended to out, and m may be used again afterwards.
// What the commands point to is valid until the region's next step.
func (r *Region) Submit(at sharding.Instant, m *Submitted, out []Command) []Command {
	r.out.reusable = &r.out.scratch
	r.begin(at, out)
	r.submit(m)
	return r.finish()
}

func (r *Region) submit(m *Submitted) {
	if m.Mode > protocol.Start || sharding.CheckEntityID(m.Entity) != nil {
		r.out.rejectUnsent(0, m, DeadBadFrame)
		return
	}
	switch sh := &r.shards[r.splits.layout.ShardOf(m.Entity)]; {
	case sh.local:
		e := r.out.envelope()
		r.number(sh, m, &e.deliver)
		sh.self.StartLocal(e.deliver.Seq)
		e.local = DeliverLocal{Shard: e.deliver.Shard, Epoch: sh.epoch, Deliver: &e.deliver}
		r.out.emit(&e.local)
	case sh.remote:
		r.sendRemote(sh, m)
	case sh.record.State == protocol.Waiting:
		r.out.rejectUnsent(sh.record.Shard, m, DeadWaiting)
	case sh.sequence.Owner() == r.cfg.Self && sh.sequence.Epoch() >= sh.record.Epoch && len(sh.unsent) == 0:
		r.sendToSelf(sh, m)
	default:
		reserved := r.buffers.reserve(sh, m.charge())
		if !reserved {
			r.out.rejectUnsent(sh.record.Shard, m, DeadBufferFull)
			return
		}
		sh.unsent = append(sh.unsent, *m)
		r.timers.set(sh, r.now)
		r.requestOwner(sh)
		r.requestStream(sh)
	}
}

// number fills d with the next message of the shard's route.
func (r *Region) number(sh *shard, m *Submitted, d *protocol.Deliver) {
	// One field after the other, since d is used again: a literal would be written twice.
	d.Type, d.Shard, d.Epoch, d.Origin = r.cfg.Type, sh.record.Shard, sh.sequence.Epoch(), 0
	d.Sender, d.Seq, d.Hops = r.cfg.Self, sh.sequence.Next(), 0
	d.Mode, d.Ask, d.Deadline, d.Held = m.Mode, m.Ask, 0, 0
	d.Command, d.Waiting, d.Trace, d.Entity, d.Payload = m.Command, m.Waiting, m.Trace, m.Entity, m.Payload
	if m.Deadline > 0 {
		d.Deadline = millisUntil(m.Deadline, r.now)
	}
}

// millisUntil returns the time to a deadline. It is at least 1, since 0 would mean none.
func millisUntil(deadline, now sharding.Instant) int64 {
	return max(1, int64(deadline.Sub(now)/time.Millisecond))
}

func (r *Region) sendRemote(sh *shard, m *Submitted) {
	e := r.out.envelope()
	r.number(sh, m, &e.deliver)
	e.transmit = Transmit{To: sh.sequence.Owner(), Message: &e.deliver}
	r.out.emit(&e.transmit)
}

// sendToSelf sends a message to this node, with the same numbers, queues and holds as for any sender.
func (r *Region) sendToSelf(sh *shard, m *Submitted) {
	d := &protocol.Deliver{}
	r.number(sh, m, d)
	r.receive(sh, ordering.Message{Deliver: d, From: r.cfg.Self, Deadline: m.Deadline})
}

// reroute follows a change of the record. It closes the route to a former owner, and sends what has waited.
func (r *Region) reroute(sh *shard) {
	if r.splits.mayBeAlias(sh) {
		return
	}
	if sh.routable() && (sh.sequence.Owner() != sh.record.Owner || sh.sequence.Epoch() != sh.record.Epoch) {
		lost := r.closeRoute(sh)
		sh.sequence.Open(&sh.record, lost)
		r.routed, sh.wanted = true, false
		r.announceGap(sh)
	}
	r.sendUnsent(sh)
}

// closeRoute tells the route's owner which numbers went to it. Without a stream to it, it returns them as lost.
func (r *Region) closeRoute(sh *shard) (lost ordering.Range) {
	to, epoch := sh.sequence.Owner(), sh.sequence.Epoch()
	numbers, used := sh.sequence.Close()
	switch {
	case !used:
	case to == r.cfg.Self:
		r.receiveNotice(sh, to, r.out.notice(sh.record.Shard, epoch, to, numbers, confirmed))
	case r.peers.isGone(to) || r.peers.down[to]:
		return numbers
	default:
		sh.sequence.Moved(numbers, r.now)
		r.out.emit(&Transmit{To: to, Message: &protocol.SenderMoved{
			Type: r.cfg.Type, Shard: sh.record.Shard, Epoch: epoch, From: numbers.From, Seq: numbers.To,
		}})
	}
	return ordering.Range{}
}

// announceGap sends the route's owner the notice for the numbers that no former owner will settle.
func (r *Region) announceGap(sh *shard) {
	gap, exists := sh.sequence.Gap()
	if !exists {
		return
	}
	to := sh.sequence.Owner()
	connected := r.peers.connect(to, r.now)
	if !connected {
		return
	}
	sh.sequence.SetAnnounced(true)
	notice := r.out.notice(sh.record.Shard, sh.sequence.Epoch(), r.cfg.Self, gap, unconfirmed)
	if to == r.cfg.Self {
		r.receiveNotice(sh, to, notice)
	} else {
		r.out.emit(&Transmit{To: to, Message: notice})
	}
}

// sendUnsent sends the messages that have waited for a route, if it is open, and updates remote and local.
func (r *Region) sendUnsent(sh *shard) {
	to, toSelf := sh.record.Owner, sh.sequence.Owner() == r.cfg.Self
	open := sh.routable() && !r.peers.isGone(to) && !r.peers.down[to] ||
		toSelf && to == r.cfg.Self // if it is fenced here, they wait in arrived like those of other senders
	open = open && !r.splits.isAlias(sh) && !r.splits.mayBeAlias(sh)
	if open && sh.parentSeq > 0 {
		r.tellSplit(sh)
	}
	if open {
		queue := sh.unsent
		sh.unsent = nil
		for i := range queue {
			m := &queue[i]
			r.buffers.free(sh, m.charge())
			if toSelf {
				r.sendToSelf(sh, m)
			} else {
				r.sendRemote(sh, m)
			}
		}
	}
	sh.remote = open && !toSelf
	r.updateLocal(sh)
	r.requestOwner(sh)
	r.requestStream(sh)
}

// updateLocal decides whether this node's own messages may skip all queues and checks.
func (r *Region) updateLocal(sh *shard) {
	sh.local = sh.active() && len(sh.arrived) == 0 && len(sh.unsent) == 0 &&
		sh.sequence.Owner() == r.cfg.Self && sh.sequence.Epoch() == sh.epoch && !r.splits.isAlias(sh)
	if !sh.local {
		return
	}
	if sh.self == nil {
		sh.self = r.quota.Window(&sh.receiver, r.cfg.Self, r.cfg.Self, r.now)
	}
	sh.local = sh.receiver.IsOpen(sh.self, sh.sequence.Last())
}
