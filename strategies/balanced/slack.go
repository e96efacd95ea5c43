package balanced

import (
	"math"
	"slices"
)

// Parts of the tolerance. All but the first need smoothed rates, since others are not precise enough.
const (
	goalPart      = 0.5  // a node that was outside its slack is brought within this
	closeGoalPart = 0.3  // and within this if rates are smoothed
	alertPart     = 0.55 // the slack just after a move or a change of load
	bulkyPart     = 0.2  // the knee of the bulky layer
	floorPart     = 0.7  // below this the penalty is steep too
	surplusPart   = 0.8  // a shard that is too hot for any node counts as at most this much above a share
)

const (
	// alertSeconds is how long a move keeps its type alert.
	alertSeconds = 20
	// sizeNoise is the standard deviation of a shard's reported size, as a part of it.
	sizeNoise = 0.03
	// The slack grows by so many standard deviations of a node's traffic, and of the size of its largest shard.
	rateDeviations, sizeDeviations = 1.5, 2
	// An excess of traffic is confirmed if the slow average has this part of the fast one's, and the last second this
	// part of the estimated one.
	slowPart, lastPart = 0.25, 0.75
)

// movedWithin reports whether a shard is moving, or has moved within so many seconds.
func (c *cluster) movedWithin(seconds uint32) bool {
	if c.age == nil {
		return false
	}
	hasNew := func(n *node) bool {
		for _, shard := range n.sample {
			if c.age[shard] < seconds {
				return true
			}
		}
		return false
	}
	return len(c.s.Busy) > 0 || slices.ContainsFunc(c.nodes, hasNew) || slices.ContainsFunc(c.aside, hasNew)
}

// setSlack sets how far a node may be from its share, how close to it a rebalance brings it, and where its penalty
// turns steep.
func (c *cluster) setSlack(n *node) {
	tolerance := float64(c.tolerance * n.weight)
	n.knee[bulky], n.knee[whole], n.floor = tolerance, goalPart*tolerance, -math.MaxFloat32
	for r := range resources {
		n.slack[r] = max(tolerance, c.noise(r, n.weight)*c.unit[r])
		n.goal[r] = goalPart * n.slack[r]
	}
	if !c.smoothed {
		return
	}
	if n.knee[bulky] = bulkyPart * tolerance; !c.sparse {
		n.floor = float64(-floorPart * tolerance)
	}
	allowed := tolerance
	if c.alert || c.settling {
		allowed = float64(alertPart * tolerance)
	} else if c.leveled {
		allowed = float64(calmPart * tolerance)
	}
	for _, r := range measured {
		noise := float64(c.noise(r, n.weight) * c.unit[r])
		n.slack[r], n.goal[r] = max(allowed, noise), max(closeGoalPart*tolerance, goalPart*noise)
	}
	// The hotter its shard, the less a node should add to it. A size is too noisy to heed a small surplus.
	n.excess[whole][traffic] += float64(min(c.surplus(traffic, n), surplusPart*tolerance))
	n.floor -= float64((c.surplus(traffic, n) + positive(c.surplus(storage, n)-float64(2*tolerance))) / 2)
	n.slack[storage] += float64(sizeDeviations * sizeNoise * min(c.peak(storage, n), c.hot[storage]) * c.unit[storage])
	n.slack[traffic] += c.rateMargin(n, c.trend.variance())
	n.doubted = !c.confirmed(n, allowed)
}

// surplus returns how far a node's largest shard is above the share of any node.
func (c *cluster) surplus(r resource, n *node) float64 {
	if !c.holdsHot(r, n) {
		return 0
	}
	return float64((c.peak(r, n) - c.hot[r]) * c.unit[r])
}

// deviation returns the standard deviation that chance gives to a measure of that much traffic.
func (c *cluster) deviation(variance, rate float64) float64 {
	return math.Sqrt(variance * rate * c.grain)
}

// rateMargin returns by how much a measure of a node's traffic must exceed a limit.
func (c *cluster) rateMargin(n *node, variance float64) float64 {
	return float64(rateDeviations * c.deviation(variance, n.share[traffic]) * c.unit[traffic])
}

// confirmed reports whether each measure of a node's traffic bears out that it is more than allowed from its share.
// While a burst lasts, the slow average is far behind the others. Afterwards, it is the only one that is still high.
func (c *cluster) confirmed(n *node, allowed float64) bool {
	r, lead := &c.trend.nodes[n.index], c.trend.lead
	estimate := float64(lead*r.fast) + float64((1-lead)*r.slow)
	if estimate == 0 {
		return true
	}
	if r.last > maxStall*r.fast || r.fast > maxStall*r.last {
		return false // a stall or a burst distorts its fast average too
	}
	e := n.excess[whole][traffic]
	if n.excess[bulky][traffic] > n.slack[traffic] {
		e = n.excess[bulky][traffic]
	}
	// These are distances from the share, in the direction of the excess.
	e, scale := math.Abs(e), math.Copysign(c.held(n)[traffic]*c.unit[traffic]/estimate, e)
	last, fast := e+float64((r.last-estimate)*scale), e+float64((r.fast-estimate)*scale)
	slow := e + float64((r.slow-estimate)*scale)
	if c.trend.fresh { // once shards have moved for the new load, the old one says nothing about the balance
		return (c.moving || slow > max(n.goal[traffic], slowPart*fast)) && last > lastPart*e
	}
	part := slowPart
	if c.trend.unsettled {
		last -= c.rateMargin(n, 1)
		part *= 2
	}
	return fast > max(allowed+c.rateMargin(n, fastVariance), lastPart*e) && slow > max(allowed, part*fast) &&
		last > lastPart*max(e, fast)
}
