package scheduler

import (
	"slices"
	"time"
)

// oversizedWait is how long a shard waits whose figure exceeds the limit of every node.
const oversizedWait = 10 * time.Minute

// withoutOversized postpones the shards that exceed the limit of every worker. The strategy is not shown them either,
// because it would count them in the mean that stands in for a missing figure.
func (a *allocator) withoutOversized(shards []uint32) []uint32 {
	v := a.view
	oversized := v.constraints.BeyondLimits()
	if len(oversized) == 0 {
		return shards
	}
	return slices.DeleteFunc(shards, func(i uint32) bool {
		_, isOversized := slices.BinarySearch(oversized, i)
		if isOversized {
			p := a.pending[i]
			p.notBefore = v.nextInterval()
			v.retryOversized(i, &p, true)
			a.pending[i] = p
		}
		return isOversized
	})
}

// retryOversized forgets the metrics of a waiting shard that would not even fit an empty node. Only an owner can
// correct them, so one spike would otherwise keep it down for good.
func (v *View) retryOversized(i uint32, p *pendingAllocation, isOversized bool) {
	switch now := v.Now(); {
	case !isOversized:
		p.forgetAt = 0
	case p.forgetAt == 0:
		p.forgetAt = now.Add(oversizedWait)
	case now >= p.forgetAt:
		v.ForgetMetrics(i)
		if v.Fleet != nil {
			v.Fleet.ForgetLoad(i)
		}
	}
}
