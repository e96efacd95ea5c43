package region

import (
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// effect is a reply that waits for the lease to come back.
type effect struct {
	to    sharding.Member
	reply protocol.Reply
}

func (r *Region) reply(to sharding.Member, reply protocol.Reply) {
	if to == r.cfg.Self {
		r.emit(ReplyLocal{Reply: reply})
		return
	}
	x := r.piece()
	x.reply = reply
	x.transmit = Transmit{To: to, Message: &x.reply}
	r.emit(&x.transmit)
}

func (r *Region) dropEffects(sh *shard) {
	for _, e := range sh.effects {
		r.free(sh, charge{bytes: len(e.reply.Payload)})
		r.stats.Effects++
	}
	sh.effects = nil
}

// releaseEffects sends the replies of a shard that the long lease covers, and ends a stop that has waited for them.
func (r *Region) releaseEffects(sh *shard) {
	if len(sh.effects) > 0 && !r.hasShortLease(sh) {
		return
	}
	for _, e := range sh.effects {
		r.free(sh, charge{bytes: len(e.reply.Payload)})
		r.reply(e.to, e.reply)
	}
	sh.effects = nil
	if sh.ended {
		r.shardStopped(ShardStopped{Shard: sh.home.Shard, Epoch: sh.epoch})
	}
}

// Answer is Step(at, *ev) without the detours: commands are appended to out, and ev may be used again afterwards. What
// the commands point to is valid until the region's next step.
func (r *Region) Answer(at sharding.Instant, ev *EffectReady, out []Command) []Command {
	r.again = &r.kept
	out = r.answer(at, ev, out)
	r.allNew()
	return out
}

func (r *Region) answer(at sharding.Instant, ev *EffectReady, out []Command) []Command {
	r.begin(at, out)
	r.effectReady(ev)
	return r.finish()
}

// effectReady lets a reply out, keeps it while the lease is away, or drops it once its epoch is over.
func (r *Region) effectReady(ev *EffectReady) {
	sh := r.shard(ev.Shard)
	if sh == nil {
		return
	}
	if r.cfg.Off.EpochCheck {
		r.reply(ev.To, ev.Reply)
		return
	}
	switch {
	case !sh.started || sh.epoch != ev.Epoch:
		r.stats.Effects++
	case sh.suspended || len(sh.effects) > 0 || !r.coversNow(sh) || !r.hasShortLease(sh):
		if !r.reserve(sh, charge{bytes: len(ev.Reply.Payload)}) {
			r.stats.Effects++ // the asker times out
			return
		}
		sh.effects = append(sh.effects, effect{ev.To, ev.Reply})
	default:
		r.reply(ev.To, ev.Reply)
	}
}
