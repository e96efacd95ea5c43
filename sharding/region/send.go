package region

import (
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// Submit is Step(at, Submitted) without the detours: commands are appended to out, and m may be used again afterwards.
// What the commands point to is valid until the region's next step.
func (r *Region) Submit(at sharding.Instant, m *Submitted, out []Command) []Command {
	r.again = &r.kept
	out = r.submit(at, m, out)
	r.allNew()
	return out
}

func (r *Region) submit(at sharding.Instant, m *Submitted, out []Command) []Command {
	r.begin(at, out)
	if m.Mode > protocol.Start || sharding.CheckEntityID(m.Entity) != nil {
		r.refuseUnsent(0, m, DeadBadFrame)
		return r.finish()
	}
	sh := &r.shards[r.layout.ShardOf(m.Entity)]
	switch {
	case sh.local:
		x := r.piece()
		r.number(sh, m, &x.deliver)
		sh.self.last = x.deliver.Seq
		x.local = DeliverLocal{Shard: x.deliver.Shard, Epoch: sh.epoch, Deliver: &x.deliver}
		r.out = append(r.out, &x.local)
	case sh.remote:
		r.send(sh, m)
	default:
		if sh.home.State == protocol.Waiting {
			r.refuseUnsent(sh.home.Shard, m, DeadWaiting)
			break
		}
		if sh.way.dest == r.cfg.Self && len(sh.unsent) == 0 {
			r.deliverOwn(sh, m)
			break
		}
		if !r.reserve(sh, m.charge()) {
			r.refuseUnsent(sh.home.Shard, m, DeadBufferFull)
			break
		}
		sh.unsent = append(sh.unsent, unsent{*m})
		r.watch(sh, r.now)
		r.wantHome(sh)
		r.wantStream(sh)
	}
	return r.finish()
}

// number makes the next message of this way.
func (r *Region) number(sh *shard, m *Submitted, d *protocol.Deliver) {
	sh.seq++
	// One field after the other, since d is used again: a literal would be written twice.
	d.Type, d.Shard, d.Epoch, d.Origin = r.cfg.Type, sh.home.Shard, sh.way.epoch, 0
	d.Sender, d.Seq, d.Hops = r.cfg.Self, sh.seq, 0
	d.Mode, d.Ask, d.Deadline, d.Held = m.Mode, m.Ask, 0, 0
	d.Command, d.Waiting, d.Trace, d.Entity, d.Payload = m.Command, m.Waiting, m.Trace, m.Entity, m.Payload
	if m.Deadline > 0 {
		d.Deadline = left(m.Deadline, r.now)
	}
}

// left gives the ms to a deadline, at least 1: 0 would mean none.
func left(deadline, now sharding.Instant) int64 {
	return max(1, int64(deadline.Sub(now)/time.Millisecond))
}

func (r *Region) send(sh *shard, m *Submitted) {
	x := r.piece()
	r.number(sh, m, &x.deliver)
	x.transmit = Transmit{To: sh.way.dest, Message: &x.deliver}
	r.out = append(r.out, &x.transmit)
}

// deliverOwn sends to this node itself: the same numbers, the same buffers and holds as for any sender.
func (r *Region) deliverOwn(sh *shard, m *Submitted) {
	d := &protocol.Deliver{}
	r.number(sh, m, d)
	r.arrive(sh, r.cfg.Self, d, m.Deadline)
}

// reroute follows a change of the home: it ends the way to the former owner with a last word, and sends what has
// waited.
func (r *Region) reroute(sh *shard) {
	if r.mayBeAlias(sh) {
		return
	}
	if sh.routable() && (sh.way.dest != sh.home.Owner || sh.way.epoch != sh.home.Epoch) {
		lost := r.endWay(sh)
		if before := sh.way; !before.told && before.lost.to > 0 {
			lost.from = before.lost.from
			lost.to = max(lost.to, before.lost.to)
		}
		floor := uint64(0)
		if sh.way.epoch < sh.home.Chain {
			floor, lost = sh.seq, span{}
		}
		r.routed = true
		sh.way = way{dest: sh.home.Owner, epoch: sh.home.Epoch, first: sh.seq + 1, floor: floor, lost: lost}
		sh.wanted = false
		r.tellGaps(sh)
	}
	r.sendUnsent(sh)
}

// tellGaps tells an owner which numbers it must not wait for: those that went to owners of which it was not told (the
// chain of handoffs is younger than this node's way to them), and those on a broken way to a former owner.
func (r *Region) tellGaps(sh *shard) {
	w := &sh.way
	gap := w.lost
	if w.floor > 0 {
		gap = span{1, w.floor}
	}
	if gap.to == 0 || r.away(w.dest) {
		return
	}
	w.told = true
	c := &protocol.SenderDone{
		Type:   r.cfg.Type,
		Shard:  sh.home.Shard,
		Epoch:  w.epoch,
		Sender: r.cfg.Self,
		From:   gap.from,
		Seq:    gap.to,
	}
	if w.dest == r.cfg.Self {
		r.claim(sh, r.cfg.Self, c)
	} else {
		r.emit(&Transmit{To: w.dest, Message: c})
	}
}

// endWay tells the former owner up to which number this node has sent to it; without a stream to it the numbers are
// given back, for the next owner to be told that they may be lost.
func (r *Region) endWay(sh *shard) (lost span) {
	w := sh.way
	if w.dest.IsZero() || w.first > sh.seq {
		return span{}
	}
	sh.way.first = sh.seq + 1
	if w.dest == r.cfg.Self {
		r.claim(sh, r.cfg.Self, &protocol.SenderDone{
			Type:   r.cfg.Type,
			Shard:  sh.home.Shard,
			Epoch:  w.epoch,
			Sender: r.cfg.Self,
			From:   w.first,
			Seq:    sh.seq,
		})
		return span{}
	}
	if _, gone := r.gone[w.dest]; gone || r.down[w.dest] {
		return span{w.first, sh.seq}
	}
	sh.lastWay = &endedWay{w.dest, span{w.first, sh.seq}, r.now}
	r.emit(&Transmit{To: w.dest, Message: &protocol.SenderMoved{
		Type:  r.cfg.Type,
		Shard: sh.home.Shard,
		Epoch: w.epoch,
		From:  w.first,
		Seq:   sh.seq,
	}})
	return span{}
}

// sendUnsent sends what waited for a way, and finds out what new messages may skip.
func (r *Region) sendUnsent(sh *shard) {
	_, gone := r.gone[sh.home.Owner]
	open := sh.routable() && !gone && !r.down[sh.home.Owner]
	if own := sh.way.dest == r.cfg.Self; !open && own && sh.home.Owner == r.cfg.Self {
		open = true // fenced: buffered here as it would be with the owner
	}
	if open = open && !r.isAlias(sh) && !r.mayBeAlias(sh); open && sh.after > 0 {
		r.tellSplit(sh)
	}
	if open && len(sh.unsent) > 0 {
		queue := sh.unsent
		sh.unsent = nil
		for i := range queue {
			m := &queue[i].m
			r.free(sh, m.charge())
			if sh.way.dest == r.cfg.Self {
				r.deliverOwn(sh, m)
			} else {
				r.send(sh, m)
			}
		}
	}
	sh.remote = open && sh.way.dest != r.cfg.Self
	r.refreshLocal(sh)
	r.wantHome(sh)
	r.wantStream(sh)
}

// refreshLocal finds out whether this node's own messages go straight to an entity.
func (r *Region) refreshLocal(sh *shard) {
	sh.local = sh.stage == serving && !sh.suspended &&
		len(sh.arrived) == 0 && len(sh.unsent) == 0 &&
		sh.way.dest == r.cfg.Self && sh.way.epoch == sh.epoch && !r.isAlias(sh)
	if !sh.local {
		return
	}
	if sh.self == nil {
		sh.self = r.sender(sh, r.cfg.Self)
	}
	s := sh.self
	sh.local = len(s.held) == 0 && s.after == 0 && s.last <= sh.seq && (!sh.hold || s.direct)
}

func (r *Region) peerDown(p sharding.Member) {
	if r.down[p] {
		return
	}
	r.down[p] = true
	if !r.routed {
		return
	}
	for i := range r.shards {
		if sh := &r.shards[i]; sh.way.dest == p {
			sh.remote, sh.way.told = false, false
		}
	}
}

// peerUp goes on with a member that has a stream again. What the broken one lost will not come: the owner is told, so
// that it does not wait.
func (r *Region) peerUp(p sharding.Member) {
	if !r.down[p] {
		return
	}
	delete(r.down, p)
	delete(r.reached, p)
	for i := range r.shards {
		sh := &r.shards[i]
		if sh.way.dest == p {
			r.endWay(sh)
			r.tellGaps(sh)
			r.sendUnsent(sh)
		}
		if sh.stage == idle && (len(sh.arrived) > 0 || len(sh.senders) > 0 || sh.left) {
			r.pump(sh)
		}
	}
}
