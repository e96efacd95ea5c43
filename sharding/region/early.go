package region

import (
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// A node can be given a child before its map shows the doubling, for example when it restarts with the initial count in
// its configuration. Messages and claims for shards that it does not know yet wait in one queue, under the same limits
// as those that are ahead of the map, and arrive again when the map has come.

// mayBeForChild reports whether further doublings would assign a message's entity to its shard.
func (r *Region) mayBeForChild(d *protocol.Deliver) bool {
	return uint32(d.Shard) < sharding.MaxShards && d.Sender != r.cfg.Self &&
		r.layout.Child(d.Shard).Takes(d.Entity)
}

func (r *Region) pushEarly(w waiting) {
	if !r.take(&r.early, chargeOf(w.d), true) {
		r.refuseEarly(w, DeadBufferFull)
		return
	}
	w.d, w.at = r.keep(w.d), r.now
	r.early.ahead = append(r.early.ahead, w)
}

func (w *waiting) shard() sharding.ShardID {
	if w.d != nil {
		return w.d.Shard
	}
	return w.claim.Shard
}

// releaseEarly follows a change of the map.
func (r *Region) releaseEarly() {
	for _, w := range r.takeAhead(&r.early, func(w *waiting) bool { return r.shard(w.shard()) != nil }) {
		if sh := r.shard(w.shard()); w.d != nil {
			r.arrive(sh, w.from, w.d, w.until)
		} else {
			r.claim(sh, w.from, w.claim)
		}
	}
}

func (r *Region) expireEarly() {
	isDue := func(w *waiting) bool { return r.over(w.until) || r.now >= w.at.Add(forgetAfter) }
	for _, w := range r.takeAhead(&r.early, isDue) {
		switch {
		case !r.over(w.until):
			r.refuseEarly(w, DeadMisrouted)
		case r.forsaken:
			r.refuseEarly(w, DeadForsaken)
		default:
			r.refuseEarly(w, DeadDeadline)
		}
	}
}

func (r *Region) refuseEarly(w waiting, reason string) {
	switch {
	case w.d == nil:
	case w.d.Mode == protocol.Tell:
		r.emit(DeadLetter{Deliver: w.d, Reason: reason})
	default:
		r.reply(w.d.Sender, unavailableReply(w.d.Ask, reason))
	}
}
