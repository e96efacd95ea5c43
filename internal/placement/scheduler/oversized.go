package scheduler

import "time"

// oversizedWait is how long a shard waits whose figure exceeds the limit of every node.
const oversizedWait = 10 * time.Minute

// retryOversized forgets the metrics of a waiting shard that would not even fit an empty node. Only an owner can
// correct them, so one spike would otherwise keep it down for good.
func (v *View) retryOversized(i uint32, p *pendingAllocation) {
	switch now := v.Now(); {
	case !v.constraints.IsOversized(i, v.Living()):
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
