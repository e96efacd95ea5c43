package balanced

import (
	"math"

	"github.com/droverhq/drover/pluginapi"
)

// Real traffic varies far more than Poisson arrivals do. The memo measures by how much, and keeps a long average of
// each shard, so that a burst is neither taken for a change nor planned for.

const (
	// The time constants of the long average and the patterns, of burstiness, of variance and drift, and of copied.
	longSeconds, burstSeconds, driftSeconds, copiedSeconds = 600, 200, 300, 4 * 3600
	// maxStep is the most seconds that one call stands for, after a pause in rebalancing.
	maxStep = 10
	// priorSeconds is the weight of the assumption that traffic is not bursty, before any has been seen.
	priorSeconds = 2

	// The variances of the last second around the fast average, and of that around the slow one, where that of one
	// second's count is 1.
	secondVariance, averagesVariance = 0.74, fastVariance + slowVariance - 2*covariance
	// Traffic is bursty, or drifts, if the first or the second of these is highVariance times as large for most of the
	// time. A single spike or shift does not last that long, however large it is.
	highVariance, mostly = 2, 0.7
	// One observation counts as at most maxSurprise times the variance, and spikeDeviations above the long average.
	maxSurprise, spikeDeviations = 3, 5

	// The slow averages have left the long ones if the squares of their differences are usualChange times the variance,
	// or if one node's sum differs by shiftDeviations standard deviations.
	usualChange, shiftDeviations = 3, 2
	// After such a change, the long averages follow with this time constant, for about twice as long.
	adoptSeconds = 60
)

// bursty reports whether traffic varies from second to second by much more than chance.
func (m *memo) bursty() bool { return m != nil && m.burstiness > mostly }

// fluctuates reports whether traffic is bursty or keeps drifting, as opposed to steady between rare changes.
func (m *memo) fluctuates() bool { return m.bursty() || m != nil && m.drifting > mostly }

// dispersion returns the noise of the averages, as a multiple of the variance of Poisson arrivals.
func (m *memo) dispersion() float64 {
	if !m.bursty() {
		return 1
	}
	return max(m.variance, 1)
}

// observe updates the memo with the input's rates.
func (m *memo) observe(s *pluginapi.Snapshot) {
	l := &s.Load
	if m == nil || l.RateSlow == nil || l.RateFast == nil {
		return
	}
	step := m.advance(s)
	follow := func(average *float64, x, seconds float64) { *average += (x - *average) * step / max(seconds, step) }
	follow(&m.copied, 0, copiedSeconds)
	follow(&m.adoption, 0, 2*adoptSeconds)

	weight := step / min(m.seconds, longSeconds)
	deviations := m.average(s, min(max(weight, m.adoption*step/adoptSeconds), 1))
	ofSecond, ofAverages := variances(s)
	follow(&m.variance, min(ofAverages, maxSurprise*max(m.variance, 1)), min(m.seconds+maxStep, driftSeconds))
	follow(&m.burstiness, isHigh(ofSecond), min(m.seconds+priorSeconds, burstSeconds))
	follow(&m.drifting, isHigh(ofAverages), driftSeconds)

	if !m.bursty() || len(s.Owners) > maxPatternShards {
		m.patterns = nil
		return
	}
	if m.patterns == nil {
		m.patterns = newPatterns(len(s.Owners))
	}
	m.patterns.learn(deviations, weight)
}

func isHigh(variance float64) float64 {
	if variance > highVariance {
		return 1
	}
	return 0
}

// average adds the fast averages to the long ones with a weight. It returns how far each is from its part of the total.
func (m *memo) average(s *pluginapi.Snapshot, weight float64) (deviations []float64) {
	deviations = make([]float64, len(s.Owners))
	var total, longTotal float64
	for shard := range s.Owners {
		row := m.row(shard)
		long := row.long()
		r, known := ratesOf(&s.Load, shard)
		if !known {
			r = rates{long, long, long}
		} else if long == 0 {
			long = r.slow
		}
		deviation := math.Sqrt(m.variance * fastVariance * smoothedUnit * max(long, r.slow))
		fast := min(r.fast, long+float64(spikeDeviations*deviation))
		row.setLong(long + float64(weight*(fast-long)))
		deviations[shard], total, longTotal = fast, total+fast, longTotal+row.long()
	}
	scale := total / max(longTotal, 1)
	for shard := range deviations {
		deviations[shard] -= float64(scale * m.row(shard).long())
	}
	return deviations
}

// variances returns those of the last second around the fast averages, and of these around the slow ones, as multiples
// of what Poisson arrivals give. Each node's rates are scaled to one total first, so that its stalls do not count.
func variances(s *pluginapi.Snapshot) (ofSecond, ofAverages float64) {
	nodes := make([]rates, len(s.Nodes))
	for shard, owner := range s.Owners {
		if r, known := ratesOf(&s.Load, shard); known && owner != pluginapi.NoOwner {
			n := &nodes[owner]
			n.last, n.fast, n.slow = n.last+r.last, n.fast+r.fast, n.slow+r.slow
		}
	}
	var secondChance, averagesChance float64
	for i := range nodes {
		n := &nodes[i]
		scale := rates{last: n.fast / max(n.last, 1), fast: n.slow / max(n.fast, 1)}
		secondChance += float64(n.fast * max(scale.last, 1))
		averagesChance += float64(n.slow * max(scale.fast, 1))
		*n = scale
	}
	for shard, owner := range s.Owners {
		if r, known := ratesOf(&s.Load, shard); known && owner != pluginapi.NoOwner {
			a, b := float64(r.last*nodes[owner].last)-r.fast, float64(r.fast*nodes[owner].fast)-r.slow
			ofSecond, ofAverages = ofSecond+float64(a*a), ofAverages+float64(b*b)
		}
	}
	return ofSecond / (secondVariance * smoothedUnit * max(secondChance, smoothedUnit)),
		ofAverages / (averagesVariance * smoothedUnit * max(averagesChance, smoothedUnit))
}

// forecast returns each shard's expected rate: its long average, corrected by as much of the difference from its recent
// rate as bursts do not explain. It also returns the noise of that estimate, in the unit of dispersion.
func (m *memo) forecast(recent, owners []uint32, nodes int) (column []uint32, dispersion float64) {
	var total, longTotal, change float64
	for shard, rate := range recent {
		if rate != pluginapi.UnknownLoad {
			total, longTotal = total+float64(rate), longTotal+m.row(shard).long()
		}
	}
	scale, byNode := total/max(longTotal, 1), make([]struct{ rate, change float64 }, nodes)
	for shard, rate := range recent {
		if owner := owners[shard]; rate != pluginapi.UnknownLoad && owner != pluginapi.NoOwner {
			d, n := float64(rate)-float64(scale*m.row(shard).long()), &byNode[owner]
			change, n.rate, n.change = change+float64(d*d), n.rate+float64(rate), n.change+d
		}
	}
	variance := m.variance * averagesVariance * smoothedUnit
	weight := max(min(m.adoption, 1), 1-usualChange*variance*total/max(change, 1))
	for _, n := range byNode { // small changes of many shards may add up on one node
		chance := shiftDeviations * shiftDeviations * variance * max(n.rate, n.rate-n.change, 1)
		weight = max(weight, 1-chance/max(n.change*n.change, 1e-9))
	}
	m.adoption, column = weight, make([]uint32, len(recent))
	for shard, rate := range recent {
		if column[shard] = rate; rate != pluginapi.UnknownLoad {
			column[shard] = toRate(float64(weight*float64(rate)) + float64((1-weight)*scale*m.row(shard).long()))
		}
	}
	ofLong := 2 * slowSeconds / min(m.seconds, 2*longSeconds) // its variance, where that of the slow average is 1
	return column, 1 + float64((m.dispersion()-1)*min(max(weight, ofLong), 1))
}
