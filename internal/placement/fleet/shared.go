package fleet

import (
	"time"

	"github.com/droverhq/drover/sharding"
)

// Workers notice a fault that they share, such as the loss of their database, at different moments. So do they its end.
// If each report counted at once, the last to fail and the first to recover would get every shard. Therefore:
//
//   - A worker keeps its shards for healthGrace after it has become unhealthy.
//   - Once half of the workers are unhealthy, and at least two, the fault counts as shared, and health moves nothing.
//     That ends when all are healthy, or after sharedTimeout with a healthy worker.
//   - While over half are unhealthy, none is on probation for a relapse.
//
// Only workers that have run shards count, because those of a bad release may never become healthy.

const (
	healthGrace   = 3 * time.Second
	sharedTimeout = 30 * time.Second
)

// sharedFault is the health of the fleet, as of the last review.
type sharedFault struct {
	widespread bool             // half of the workers are unhealthy
	most       bool             // over half are
	until      sharding.Instant // the fault counts as shared until then
	active     bool
	activeAt   sharding.Instant // when it last was
}

// reviewSharedFault follows a change of health, or the passing of time.
func (f *Fleet) reviewSharedFault(now sharding.Instant) {
	worked, unhealthy, anyHealthy, lease := 0, 0, false, time.Duration(0)
	for _, s := range f.sessions { // unordered: only counts
		if s.overdue || s.leaving || s.replaced {
			continue
		}
		anyHealthy, lease = anyHealthy || !s.health.unhealthy, max(lease, s.lease)
		if s.health.worked {
			worked++
		}
		if s.health.worked && s.health.unhealthy {
			unhealthy++
		}
	}
	x := &f.shared
	widespread := unhealthy >= 2 && 2*unhealthy >= worked && !f.off.Shared
	switch {
	case widespread && (!x.widespread || !anyHealthy):
		x.until = now.Add(max(sharedTimeout, 2*lease)) // a worker is unhealthy for at least a lease
	case unhealthy == 0:
		x.until = 0
	}
	active := now < x.until
	f.changed = f.changed || active != x.active
	x.widespread, x.most, x.active = widespread, 2*unhealthy > worked, active
	if active {
		x.activeAt = now
	}
}

// SharesFault reports whether a worker's conditions do not count, because the fault is that of the whole fleet.
func (f *Fleet) SharesFault(who sharding.Member) bool {
	if !f.shared.active {
		return false
	}
	_, s := f.sessionOf(who)
	return s != nil && s.health.worked
}

// KeepsShards reports whether a worker's shards have to stay, until it is known whether a fault is shared.
func (f *Fleet) KeepsShards(now sharding.Instant, who sharding.Member) bool {
	_, s := f.sessionOf(who)
	return s != nil && s.health.worked && !f.off.Shared &&
		(f.shared.active || s.health.unhealthy && now.Sub(s.health.changedAt) < healthGrace)
}
