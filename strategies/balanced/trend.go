package balanced

import (
	"math"

	"github.com/droverhq/drover/pluginapi"
)

const (
	// smoothedUnit is one message a second in rate_fast and rate_slow.
	smoothedUnit = 1000
	// The variances of the averages over 5 s and 60 s, and their covariance, where that of one second's count is 1.
	fastVariance, slowVariance, covariance = 1.0 / 10, 1.0 / 120, 1.0 / 65

	// maxTrendShards is the size of the largest type whose shards are compared one by one.
	maxTrendShards = 16_384
	// A change counts once its square is so many times what chance gives, and is certain at the second figure.
	likelyChange, certainChange = 3, 8
	// maxOvershoot is how far the last second may lie from the fast average, as a part of the change. A step gets
	// below it after 12 s.
	maxOvershoot = 0.15
	// overshootDeviations is how many standard deviations of the last second's counts come on top of that.
	overshootDeviations = 3
	// maxStall is the factor by which all counts of a node may be off in one second, as it stalls and catches up.
	maxStall = 1.4
	// The slow average of a shard that was idle is at these parts of the fast one after 12 s and after 70 s.
	minProgress, maxProgress = 0.2, 0.7
)

// rates is the traffic of some shards by each of the host's measures, in one unit and scaled to one total.
type rates struct{ last, fast, slow float64 }

// trend is what the averages say about a change in the distribution of traffic.
type trend struct {
	lead      float64 // the weight of the fast average in the estimate
	fresh     bool    // the change is about a minute old at most
	unsettled bool    // the last second is far from the fast averages
	lasted    float64 // seconds, roughly, since the change began; 0 if it has not lasted or is no change
	scale     float64 // gives the fast averages the total of the slow ones
	nodes     []rates // by node index

	dispersion float64 // the variance of a count, where that of Poisson arrivals is 1
}

// variance returns that of the estimate, where that of one second's count is 1.
func (t *trend) variance() float64 {
	fast, slow := t.lead, 1-t.lead
	return float64(fast*fast*fastVariance) + float64(slow*slow*slowVariance) + float64(2*fast*slow*covariance)
}

// readTrend compares the averages. The input has a slow one.
func readTrend(s *pluginapi.Snapshot, owners []uint32, dispersion float64) trend {
	t, l := trend{dispersion: dispersion, nodes: make([]rates, len(s.Nodes))}, &s.Load
	if l.RateFast == nil || len(owners) > maxTrendShards {
		for i := range s.Nodes { // these include other types, but cost no fuel
			if n := &s.Nodes[i].Load; n.RateFast.Known && n.RateSlow.Known {
				fast := float64(n.RateFast.Value)
				t.nodes[i] = rates{fast, fast, float64(n.RateSlow.Value)}
				if n.Rate.Known {
					t.nodes[i].last = float64(n.Rate.Value) * smoothedUnit
				}
			}
		}
		t.normalise()
		return t
	}
	for shard, owner := range owners {
		if r, known := ratesOf(l, shard); known && owner != pluginapi.NoOwner {
			n := &t.nodes[owner]
			n.last, n.fast, n.slow = n.last+r.last, n.fast+r.fast, n.slow+r.slow
		}
	}
	t.measure(l, owners, t.normalise())
	return t
}

// ratesOf returns a shard's rates. The fast average stands in for a last second that is unknown.
func ratesOf(l *pluginapi.ShardLoads, shard int) (r rates, known bool) {
	fast, slow := l.RateFast[shard], l.RateSlow[shard]
	r = rates{float64(fast), float64(fast), float64(slow)}
	if l.Rate != nil && l.Rate[shard] != pluginapi.UnknownLoad {
		r.last = float64(l.Rate[shard]) * smoothedUnit
	}
	return r, fast != pluginapi.UnknownLoad && slow != pluginapi.UnknownLoad
}

// normalise scales the nodes' rates to the total of the slow average, and returns the factors. Traffic that rises or
// pauses everywhere at once is then no change.
func (t *trend) normalise() rates {
	var all rates
	for _, n := range t.nodes {
		all = rates{all.last + n.last, all.fast + n.fast, all.slow + n.slow}
	}
	scale := rates{all.slow / max(all.last, 1), all.slow / max(all.fast, 1), 1}
	for i := range t.nodes {
		n := &t.nodes[i]
		n.last, n.fast = n.last*scale.last, n.fast*scale.fast
	}
	return scale
}

// measure sets lead and fresh. A shard's change is its fast average less its slow one. The changes have lasted if the
// last second agrees with the fast averages: it is beyond them while a burst begins, and short of them once it is over.
func (t *trend) measure(l *pluginapi.ShardLoads, owners []uint32, scale rates) {
	var change, total, overshoot, spread, scatter, risen, rising float64
	ofLast := make([]float64, len(t.nodes))
	for i, n := range t.nodes {
		ofLast[i] = scale.last * min(max(n.fast/max(n.last, 1), 1/maxStall), maxStall)
	}
	for shard, owner := range owners {
		r, known := ratesOf(l, shard)
		if !known || owner == pluginapi.NoOwner {
			continue
		}
		last, fast := float64(r.last*ofLast[owner]), float64(r.fast*scale.fast)
		d := fast - r.slow
		square, up := float64(d*d), float64(positive(d)*d)
		change, total = change+square, total+fast
		overshoot, spread = overshoot+float64(d*(last-fast)), spread+float64(square*fast)
		scatter += float64((last - fast) * (last - fast))
		risen, rising = risen+float64(up*r.slow), rising+float64(up*fast)
	}
	unit := smoothedUnit * max(scale.fast, 1) * t.dispersion
	chance := float64((fastVariance + slowVariance - 2*covariance) * unit * total)
	beyond := float64(maxOvershoot*change) + float64(overshootDeviations*math.Sqrt(unit*spread))
	t.unsettled = math.Abs(overshoot) > beyond ||
		scatter > float64(2*maxOvershoot*maxOvershoot*change)+float64(likelyChange*unit*total)
	if t.unsettled || change <= likelyChange*chance || risen < minProgress*rising {
		return
	}
	t.lead, t.scale = 1-likelyChange*chance/change, scale.fast
	t.lasted = slowSeconds * risen / max(rising-risen, 1)
	t.fresh = change > certainChange*chance && risen < maxProgress*rising
}

// heading returns where each shard's slow average is heading.
func (t *trend) heading(l *pluginapi.ShardLoads) []uint32 {
	if t.lead == 0 {
		return l.RateSlow
	}
	column, ofFast, ofSlow := make([]uint32, len(l.RateSlow)), t.lead*t.scale, 1-t.lead
	for shard, slow := range l.RateSlow {
		column[shard] = slow
		if fast := l.RateFast[shard]; fast != pluginapi.UnknownLoad && slow != pluginapi.UnknownLoad {
			rate := float64(ofFast*float64(fast)) + float64(ofSlow*float64(slow))
			column[shard] = uint32(min(rate, float64(pluginapi.UnknownLoad-1)))
		}
	}
	return column
}
