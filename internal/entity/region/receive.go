package region

import (
	"time"

	"github.com/droverhq/drover/internal/entity/ordering"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Arrive is Step(at, Arrived) without the detours: commands are appended to out, and d may be used again afterwards,
// but for its payload. What the commands point to, d among it, is valid until the region's next step. Entity may alias
// the frame that brought it; Type and Sender are kept.
func (r *Region) Arrive(at sharding.Instant, from sharding.Member, d *protocol.Deliver, out []Command) []Command {
	r.out.reusable, r.buffers.borrowed = &r.out.scratch, d
	r.begin(at, out)
	r.deliverArrived(from, d)
	return r.finish()
}

// deliverArrived validates a peer's message.
func (r *Region) deliverArrived(from sharding.Member, d *protocol.Deliver) {
	r.peers.heard(from)
	sh := r.shard(d.Shard)
	isEarly := sh == nil && r.splits.mayBeForChild(d)
	valid := d.Seq > 0 && d.Mode <= protocol.Start && (d.Hops > 0 || d.Sender == from) && d.Deadline >= 0 &&
		sharding.CheckEntityID(d.Entity) == nil && (isEarly || r.splits.mayBeFor(sh, d))
	if !valid {
		r.out.emit(DeadLetter{Deliver: d, Reason: DeadBadFrame}) // unanswered: its sender is as doubtful as the rest
		return
	}
	m := ordering.Message{Deliver: d, From: from}
	if d.Deadline > 0 && d.Deadline < int64(24*time.Hour/time.Millisecond) {
		m.Deadline = r.now.Add(time.Duration(d.Deadline) * time.Millisecond)
	}
	if isEarly {
		r.pushEarly(m)
	} else {
		r.receive(sh, m)
	}
}

// mayBeFor reports whether a shard exists and may have a message's entity, and this node, if it is the sender, has
// sent the message.
func (s *splits) mayBeFor(sh *shard, d *protocol.Deliver) bool {
	return sh != nil && (d.Sender != s.cfg.Self || d.Seq <= sh.sequence.Last()) &&
		(s.mayHave(d.Shard, d.Entity) || s.mayHaveHad(d.Shard, d.Entity))
}

// receive accepts a valid message at once if nothing is before it, and otherwise queues it.
func (r *Region) receive(sh *shard, m ordering.Message) {
	d := m.Deliver
	m.Epoch, m.At = d.Epoch, r.now
	switch {
	case r.serves(sh, d.Epoch) && len(sh.arrived) == 0 && !ordering.Overtaken(d, sh.chain):
		r.accept(sh, m)
		return
	case sh.receiver.IsLate(d, sh.epoch):
		r.dropLate(d)
		return
	case sh.isAhead(d.Epoch, &r.cfg):
		r.pushAhead(sh, m)
	case sh.state != idle && ordering.Overtaken(d, sh.chain):
		r.refuse(sh, m, DeadOvertaken)
		return
	default:
		if sh.state != idle {
			m.Epoch = max(m.Epoch, sh.epoch)
		}
		r.push(sh, m)
		r.processArrived(sh)
	}
	r.requestOwner(sh)
}

// serves reports whether a message that was sent under an epoch may start here now.
func (r *Region) serves(sh *shard, epoch sharding.Epoch) bool {
	return sh.active() && (epoch <= sh.epoch && !r.splits.isAlias(sh) || r.cfg.Off.EpochCheck)
}

// processArrived serves or forwards the shard's queue from the front, as far as it can.
func (r *Region) processArrived(sh *shard) {
	if sh.state == idle {
		r.forwardArrived(sh)
		return
	}
	for len(sh.arrived) > 0 {
		var epoch sharding.Epoch
		if d := sh.arrived[0].Deliver; d != nil {
			epoch = d.Epoch
		}
		if !r.serves(sh, epoch) {
			return
		}
		m := r.buffers.pop(sh)
		if m.Notice != nil {
			r.acceptNotice(sh, m.From, m.Notice)
		} else {
			r.accept(sh, m)
		}
	}
	r.updateLocal(sh)
}

// serveBacklog follows the start or resumption of a shard.
func (r *Region) serveBacklog(sh *shard) {
	if !sh.receiver.Holding() {
		r.releaseAll(sh)
	}
	r.processArrived(sh)
	r.updateLocal(sh)
}

// accept starts, holds or drops a message of an active shard, as its sender's window decides.
func (r *Region) accept(sh *shard, m ordering.Message) {
	d := m.Deliver
	w := r.quota.Window(&sh.receiver, d.Sender, m.From, r.now)
	if w == nil {
		r.refuse(sh, m, DeadUnknownSender)
		return
	}
	if w.ParentLast() > 0 {
		r.release(sh, w)
	}
	corrected := w.Correct(d, sh.epoch)
	if corrected {
		r.stats.Corrected++
	}
	switch verdict := sh.receiver.Judge(w, d.Seq); {
	case verdict == ordering.Late:
		r.dropLate(d)
	case m.Deadline > 0 && r.now >= m.Deadline && d.Mode != protocol.Tell:
		r.refuse(sh, m, DeadDeadline)
		r.release(sh, w)
	case verdict == ordering.Hold:
		r.hold(sh, w, m)
	default:
		r.start(sh, w, m)
		if sh.receiver.Holding() && (len(w.Held()) > 0 || d.Sender == r.cfg.Self) || corrected {
			r.release(sh, w)
		}
	}
}

// start gives a message to its entity.
func (r *Region) start(sh *shard, w *ordering.Window, m ordering.Message) {
	sh.receiver.Started(w, m.Deliver, sh.epoch)
	if m.Deadline > 0 && m.At < r.now {
		m.Deliver.Deadline = millisUntil(m.Deadline, r.now)
	}
	to := r.servingShard(sh, m.Deliver)
	if to == nil {
		r.refuse(sh, m, DeadOvertaken)
		return
	}
	e := r.out.envelope()
	e.local = DeliverLocal{Shard: to.record.Shard, Epoch: to.epoch, Deliver: m.Deliver}
	r.out.emit(&e.local)
}

// hold keeps a message whose predecessors may be on their way through former owners.
func (r *Region) hold(sh *shard, w *ordering.Window, m ordering.Message) {
	if w.IsHeld(m.Deliver.Seq) {
		r.dropLate(m.Deliver)
		return
	}
	admitted := r.buffers.admit(sh, &m, false)
	if !admitted {
		r.refuse(sh, m, DeadBufferFull)
		return
	}
	r.stats.Held++
	m.Epoch, sh.local = max(m.Epoch, sh.epoch), false
	w.Hold(m, r.now)
	r.timers.set(sh, r.now)
}

// release starts a sender's held messages, up to the first gap that is still waited for.
func (r *Region) release(sh *shard, w *ordering.Window) {
	r.checkParent(sh, w)
	if w.ParentLast() > 0 {
		return
	}
	for m, verdict := range sh.receiver.Release(w) {
		r.buffers.free(sh, chargeOf(m.Deliver))
		if verdict == ordering.Late {
			r.dropLate(m.Deliver)
		} else {
			r.start(sh, w, m)
		}
	}
	if len(w.Held()) == 0 {
		r.updateLocal(sh)
	}
}

func (r *Region) releaseAll(sh *shard) {
	for _, w := range sh.receiver.Blocked() {
		r.release(sh, w)
	}
	r.updateLocal(sh)
}

// expireHolds ends the holds that have timed out.
func (r *Region) expireHolds(sh *shard) {
	if !sh.active() {
		return
	}
	for _, w := range sh.receiver.Blocked() {
		if r.now >= w.HeldSince().Add(sh.holdTimeout(&r.cfg)) {
			r.abandonHold(sh, w)
		}
	}
}

// abandonHold starts all held messages of a sender. What a child's parent holds of it is older, and goes first.
func (r *Region) abandonHold(sh *shard, w *ordering.Window) {
	if w.ParentLast() > 0 {
		parent := r.parentOf(sh)
		if older := parent.receiver.Find(w.Sender()); older != nil && len(older.Held()) > 0 && parent.active() {
			r.abandonHold(parent, older)
		}
	}
	r.stats.HoldsCut++
	w.StopWaiting()
	w.AwaitParent(0)
	r.release(sh, w)
}

// noticeArrived validates a peer's notice.
func (r *Region) noticeArrived(from sharding.Member, n *protocol.SenderDone) {
	if uint32(n.Shard) >= sharding.MaxShards || n.Seq > 0 && (n.From == 0 || n.From > n.Seq) {
		return
	}
	if sh := r.shard(n.Shard); sh != nil {
		r.receiveNotice(sh, from, n)
	} else {
		r.pushEarly(ordering.Message{Notice: n, From: from})
	}
}

// receiveNotice handles a notice in its turn. It takes the same queues as the messages that it is about.
func (r *Region) receiveNotice(sh *shard, from sharding.Member, n *protocol.SenderDone) {
	m := ordering.Message{Notice: n, Epoch: n.Epoch, From: from}
	switch {
	case sh.isAhead(n.Epoch, &r.cfg):
		r.pushAhead(sh, m)
		r.requestOwner(sh)
	case len(sh.arrived) > 0 || sh.state != idle && !sh.active():
		r.push(sh, m)
		r.processArrived(sh)
	case sh.state == serving:
		r.acceptNotice(sh, from, n)
	default:
		to, ok := r.connectSuccessor(sh, n.Epoch)
		if ok {
			r.out.relay(sh, to, n)
			return
		}
		r.push(sh, m)
		r.processArrived(sh) // drops it if it is misrouted
		r.requestOwner(sh)
	}
}

// acceptNotice applies a notice to an active shard.
func (r *Region) acceptNotice(sh *shard, from sharding.Member, n *protocol.SenderDone) {
	if to, ok := sh.forwarder.Between(n.Epoch, sh.epoch, r.peers.down); ok {
		r.out.relay(sh, to, n)
		return
	}
	if n.Seq == 0 && from != sh.receiver.Source() {
		return // a closed stream to another node says nothing of what the source still forwards
	}
	if n.Seq == 0 && sh.receiver.Find(n.Sender) == nil && !r.peers.isKnown(n.Sender) {
		return // none of its messages waits, and it sends no more
	}
	w := r.quota.Window(&sh.receiver, n.Sender, from, r.now)
	if w == nil {
		r.out.emit(DropClaim{From: from, Sender: n.Sender})
		return
	}
	switch numbers := (ordering.Range{From: n.From, To: n.Seq}); {
	case n.Seq == 0:
		w.StopWaiting()
	case n.Confirmed != nil && *n.Confirmed && !sh.forwarder.Bypasses(n.Epoch, sh.epoch):
		w.Settle(numbers)
	default:
		w.GiveUp(numbers)
	}
	r.release(sh, w)
}
