package balanced

import "math"

// A copy occupies its node for a while, and afterwards saves it a part of its time, so it pays off after the first
// divided by the second. A change in traffic is expected to go on for as long as it has lasted. A move to a standby
// copies nothing, and always pays.

const (
	// copyRate is the assumed speed of a copy, in bytes a second.
	copyRate = 16 << 20
	// slowSeconds is the time constant of the slow average.
	slowSeconds = 60
	// changeDeviations is by how many standard deviations a node's averages must differ for its traffic to be changing.
	changeDeviations = 4
)

// lastedFor estimates for how many seconds the traffic has been distributed as it is, from how far the slow averages
// have followed the fast ones. It is infinite unless some node's traffic is changing by more than the tolerance.
func (c *cluster) lastedFor() float64 {
	lasted := math.Inf(1)
	if !c.smoothed {
		return lasted
	}
	for _, n := range c.nodes {
		r, lead := &c.trend.nodes[n.index], c.trend.lead
		estimate, held := float64(lead*r.fast)+float64((1-lead)*r.slow), c.held(n)[traffic]
		scale := float64(held * c.unit[traffic] / max(estimate, 1))
		change := math.Abs(float64((r.fast - r.slow) * scale))
		chance := float64(changeDeviations * c.deviation(fastVariance, held) * c.unit[traffic])
		if change <= max(chance, c.tolerance*n.weight) {
			continue
		}
		if len(c.owners) <= maxTrendShards {
			return c.trend.lasted
		}
		// The shards have not been compared, so the node's excess stands in for them.
		lasted = min(lasted, slowSeconds*math.Abs(n.excess[whole][traffic])/change)
	}
	return lasted
}

// pays reports whether a move for the sake of traffic is expected to gain more than its copy costs.
func (r *search) pays(p *piece, from, to *node) bool {
	saved := max(p.load[whole][traffic], p.load[bulky][traffic]) / from.weight
	if math.IsInf(r.lasted, 1) || p.standbys.on(to.index) || p.bytes/copyRate <= saved*r.lasted {
		return true
	}
	r.unpaid = true
	return false
}
