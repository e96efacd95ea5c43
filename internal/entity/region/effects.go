package region

import (
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// effect is a reply that waits for the lease.
type effect struct {
	to    sharding.Member
	reply protocol.Reply
}

// Answer is Step(at, *ev) without the detours: commands are appended to out, and ev may be used again afterwards. What
// the commands point to is valid until the region's next step.
func (r *Region) Answer(at sharding.Instant, ev *EffectReady, out []Command) []Command {
	r.out.reusable = &r.out.scratch
	r.begin(at, out)
	r.effectReady(ev)
	return r.finish()
}

// effectReady sends a reply, keeps it while a lease has expired, or drops it if its epoch is over.
func (r *Region) effectReady(ev *EffectReady) {
	sh := r.shard(ev.Shard)
	switch {
	case sh == nil:
	case r.cfg.Off.EpochCheck:
		r.out.reply(ev.To, ev.Reply)
	case !sh.started || sh.epoch != ev.Epoch:
		r.stats.Effects++
	case sh.suspended || len(sh.effects) > 0 || !r.lease.covers(sh, r.now) || !r.lease.checkShort(sh, r.now):
		reserved := r.buffers.reserve(sh, charge{bytes: len(ev.Reply.Payload)})
		if !reserved {
			r.stats.Effects++ // the asker times out
			return
		}
		sh.effects = append(sh.effects, effect{ev.To, ev.Reply})
	default:
		r.out.reply(ev.To, ev.Reply)
	}
}

// releaseEffects sends the replies of a shard that the long lease covers, and ends a stop that has waited for them.
func (r *Region) releaseEffects(sh *shard) {
	mayLeave := len(sh.effects) == 0 || r.lease.checkShort(sh, r.now)
	if !mayLeave {
		return
	}
	for _, e := range r.buffers.takeEffects(sh) {
		r.out.reply(e.to, e.reply)
	}
	if sh.stopPending {
		r.shardStopped(ShardStopped{Shard: sh.record.Shard, Epoch: sh.epoch})
	}
}
