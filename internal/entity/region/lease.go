package region

import (
	"slices"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// lease is a region's view of its node's leases (internal/placement/lease). While the long one does not cover a started
// shard, that is suspended: its entities stay in memory, but no message starts and no reply leaves.
type lease struct {
	cfg *Config

	revision uint64           // the long lease covers the grants up to this index of the map
	until    sharding.Instant // until then
	expired  bool             // until has passed, and the started shards are suspended

	extendDue bool             // the runtime has yet to hear of the last extension
	extendAt  sharding.Instant // and is not told before this
	// extended has all started shards, or is nil if one has started, stopped or been suspended since ExtendLocal.
	extended []protocol.ShardEpoch

	awaitingLong  []sharding.ShardID // shards that have their StartShard, and are not covered yet
	awaitingShort []sharding.ShardID // shards whose replies wait for the short lease
}

// covers reports whether the long lease covers a shard's present grant (I3).
func (l *lease) covers(sh *shard, now sharding.Instant) bool {
	return !sh.fenced && sh.granted <= l.revision && (now < l.until || l.cfg.Off.Lease && l.until > 0)
}

// checkShort reports whether the short lease lets a reply leave. If not, its next renewal visits the shard.
func (l *lease) checkShort(sh *shard, now sharding.Instant) bool {
	if l.cfg.ShortLease == nil || l.cfg.ShortLease.Covers(now) {
		return true
	}
	l.awaitingShort = append(l.awaitingShort, sh.record.Shard)
	return false
}

// covered extends the lease, which resumes suspended shards and starts granted ones. With many shards, the running ones
// are told only after a pause, because each of hundreds of grants brings an acknowledgement.
func (r *Region) covered(ev session.Covered) {
	l := &r.lease
	if ev.Revision.Index < l.revision || ev.Until <= r.now {
		return
	}
	resume := l.expired
	// Only this acknowledgement covers newer grants, and it ends sooner if the TTL was lowered.
	if ev.Revision.Index > l.revision || ev.Until > l.until {
		l.until = ev.Until
	}
	l.revision, l.expired, l.extendDue = ev.Revision.Index, false, true
	if resume || r.cfg.NumShards <= fewShards || r.now >= l.extendAt {
		r.extendLease()
	}
	slices.Sort(l.awaitingLong)
	waiting := l.awaitingLong[:0]
	for _, id := range slices.Compact(l.awaitingLong) {
		sh := &r.shards[id]
		r.tryStart(sh)
		if sh.state == granted && sh.hasStartShard {
			waiting = append(waiting, id)
		}
	}
	l.awaitingLong = waiting
}

// extendLease tells the runtime how long the lease holds, and resumes suspended shards.
func (r *Region) extendLease() {
	l := &r.lease
	pause := max(manyEvery, min(scanInterval(r.cfg.NumShards), l.until.Sub(r.now)/10)) // leaves most of the lease
	l.extendDue, l.extendAt = false, r.now.Add(pause)
	if len(l.extended) > 0 {
		r.out.emit(ExtendLocal{Shards: l.extended, Until: l.until})
		return
	}
	extended := make([]protocol.ShardEpoch, 0, r.started)
	var resumed []*shard
	for i := range r.shards {
		sh := &r.shards[i]
		if !sh.started || !l.covers(sh, r.now) {
			continue
		}
		extended = append(extended, sh.generation())
		if sh.suspended {
			sh.suspended = false
			resumed = append(resumed, sh)
		}
	}
	if len(extended) > 0 {
		r.out.emit(ExtendLocal{Shards: extended, Until: l.until})
	}
	if len(extended) == r.started {
		l.extended = extended
	}
	for _, sh := range resumed {
		r.releaseEffects(sh)
		if sh.state == serving {
			r.serveBacklog(sh)
		}
	}
}

func (r *Region) leaseExpired() {
	if !r.cfg.Off.Lease {
		r.lease.expired = true
		r.suspend(r.shards)
	}
}

// suspend suspends the started shards in a part of r.shards.
func (r *Region) suspend(shards []shard) {
	var suspended []protocol.ShardEpoch
	for i := range shards {
		if sh := &shards[i]; sh.started && !sh.suspended {
			sh.suspended, sh.local = true, false
			suspended = append(suspended, sh.generation())
		}
	}
	if len(suspended) > 0 {
		r.lease.extended = nil
		r.out.emit(SuspendLocal{Shards: suspended})
	}
}

func (r *Region) shortLeaseRenewed() {
	ids := r.lease.awaitingShort
	r.lease.awaitingShort = nil
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		if sh := r.shard(id); sh != nil && len(sh.effects) > 0 && !sh.suspended && r.lease.covers(sh, r.now) {
			r.releaseEffects(sh)
		}
	}
}
