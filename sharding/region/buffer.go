package region

import (
	"slices"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// unsent is a message of this node's own that has no way yet, so no number either.
type unsent struct {
	m Submitted
}

// waiting is a numbered message, or a claim (what a sender or former owner says of numbers that will not come any
// more), that can be neither served nor forwarded yet.
type waiting struct {
	d     *protocol.Deliver
	claim *protocol.SenderDone
	// class is the epoch under which the receiver was taken for the owner. All of one class leave a former owner by
	// the same way, so that a claim never overtakes what it is about.
	class sharding.Epoch
	from  sharding.Member
	at    sharding.Instant // when it came; of one that is held, when the hold began, former owners' included
	until sharding.Instant // an Ask's deadline; 0: none
	// trusted is set for one that is ahead of the map, but not limited to half of the buffers; see pushAhead.
	trusted bool
}

// reserve takes room in the buffers; false: they are full (I14), or the share of the entity or the shard is.
func (r *Region) reserve(sh *shard, c charge) bool { return r.take(sh, c, false) }

func (r *Region) take(sh *shard, c charge, ahead bool) bool {
	return r.admits(sh, c) && r.takeRoom(sh, c, ahead)
}

func (r *Region) takeRoom(sh *shard, c charge, ahead bool) bool {
	if !r.cfg.Budget.Take(c.bytes, ahead) {
		return false
	}
	sh.account(c, 1)
	r.count++
	r.bytes += c.bytes
	return true
}

func (r *Region) free(sh *shard, c charge) { r.give(sh, c, false) }

func (r *Region) give(sh *shard, c charge, ahead bool) {
	r.cfg.Budget.Give(1, c.bytes, ahead)
	sh.account(c, -1)
	r.count--
	r.bytes -= c.bytes
}

// push puts a message or claim at the end of what has arrived. A message that finds no room is refused; a claim is
// given up, and the hold that waits for it ends by HoldFor.
func (r *Region) push(sh *shard, w waiting) {
	if !r.reserve(sh, chargeOf(w.d)) {
		if w.d != nil {
			r.refuse(sh, w, DeadBufferFull)
		}
		return
	}
	w.d, w.at = r.keep(w.d), r.now
	sh.arrived = append(sh.arrived, w)
	sh.local = false
	r.watch(sh, r.now)
}

// ahead says whether a peer believes in an epoch of the shard of which this node has not heard.
func (r *Region) ahead(sh *shard, believed sharding.Epoch) bool {
	return believed > sh.home.Epoch && !r.cfg.Off.EpochCheck
}

// pushAhead puts a message or claim aside until the map shows the epoch in which its sender believes. It holds up
// nothing that others send, has at most half of the buffers, and waits no longer than forgetAfter: a peer may name
// any epoch. What the shard's owner forwards may use all of the buffers, because it is the backlog of a handoff.
func (r *Region) pushAhead(sh *shard, w waiting) {
	w.trusted = w.from == sh.home.Owner && (w.d == nil || w.d.Hops > 0)
	if !r.take(sh, chargeOf(w.d), !w.trusted) {
		if w.d != nil {
			r.refuse(sh, w, DeadBufferFull)
		}
		return
	}
	w.d, w.at = r.keep(w.d), r.now
	sh.ahead = append(sh.ahead, w)
	r.watch(sh, r.now)
}

// takeAhead takes out of what is ahead of the map all for which f gives true, in order. Its room is free again.
func (r *Region) takeAhead(sh *shard, f func(*waiting) bool) (taken []waiting) {
	sh.ahead = slices.DeleteFunc(sh.ahead, func(w waiting) bool {
		if !f(&w) {
			return false
		}
		r.give(sh, chargeOf(w.d), !w.trusted)
		taken = append(taken, w)
		return true
	})
	if len(sh.ahead) == 0 {
		sh.ahead = nil
	}
	return taken
}

// catchUp puts what was ahead of the map behind what has arrived, as far as the map has come up to it.
func (r *Region) catchUp(sh *shard) {
	if len(sh.ahead) == 0 {
		return
	}
	for _, w := range r.takeAhead(sh, func(w *waiting) bool { return w.class <= sh.home.Epoch }) {
		if sh.stage != idle {
			if w.d != nil && overtaken(w.d, sh.chain) {
				r.refuse(sh, w, DeadOvertaken)
				continue
			}
			if w.d != nil {
				w.class = max(w.class, sh.epoch)
			}
		}
		r.push(sh, w)
	}
}

func (r *Region) pop(sh *shard) waiting {
	w := sh.arrived[0]
	sh.arrived[0] = waiting{}
	sh.arrived = sh.arrived[1:]
	if len(sh.arrived) == 0 {
		sh.arrived = nil
	}
	r.free(sh, chargeOf(w.d))
	return w
}
