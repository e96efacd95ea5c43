package admission

import (
	"cmp"
	"math"
	"time"
)

// law is the control law that the package comment describes. Times are in seconds, and work is in units.
type law struct {
	floor, ceiling int
	// usualLatency is the highest latency that the law aims for unless the resource needs more.
	usualLatency float64
	// callTimeout is the timeout of the resource itself, or never.
	callTimeout float64

	size     int
	target   float64 // latency
	evidence int     // of saturation, in rounds

	last     sample  // the previous round
	best     float64 // throughput of recent rounds
	baseline float64 // the latency that the resource needs for its throughput
	lowest   float64 // latency; it rises only while the load is low

	timeout, shortest float64 // the mean and the shortest among recent callers
}

// trend compares the throughput of a round with the best of recent ones.
type trend uint8

const (
	rose trend = iota
	flat
	fell
	collapsed
)

func trendOf(ratio float64) trend {
	switch {
	case ratio > 1.12:
		return rose
	case ratio > 0.9:
		return flat
	case ratio > 0.6:
		return fell
	}
	return collapsed
}

const (
	// negligible is a latency that delays nobody.
	negligible = 0.05
	// A resource is saturated after so many rounds of evidence. That lasts for up to maxEvidence rounds without any.
	enoughEvidence, maxEvidence = 2, 5
)

func (l *law) saturated() bool { return l.evidence >= enoughEvidence }

// adapt takes in a round, and sets the size.
func (l *law) adapt(s sample) {
	gain := s.throughput / l.best
	s.trend = trendOf(gain)
	l.learn(&s)
	l.aim(&s)
	l.judge(&s, gain)
	l.last = s
	// By Little's law, the load in a saturated resource is proportional to its latency.
	load, factor := min(float64(s.peak), 1.2*l.best*s.stay), min(l.target/s.latency, 2)
	switch {
	case !s.binding && s.latency < l.maxLatency():
	case factor >= 1:
		l.size = max(l.size, int(math.Ceil(load*factor)))
	default: // the constant lets nodes that share a resource converge to equal shares
		l.size = min(l.size, int(load*factor)+l.floor/2)
	}
	l.size = max(l.floor, min(l.size, l.ceiling))
}

// learn updates what is known about the resource and its callers.
func (l *law) learn(s *sample) {
	throughput := s.throughput
	if l.last.binding { // large calls end together, which can inflate one round
		throughput = (throughput + l.last.throughput) / 2
	}
	keep := 0.97
	if !s.binding { // the next work may be of another kind
		keep = 0.85
	}
	l.best = max(throughput, keep*l.best)
	l.timeout, l.shortest = cmp.Or(s.timeout, l.timeout), min(1.25*l.shortest, cmp.Or(s.shortest, never))
	loadChanged := !l.saturated() && s.hasOtherLoad(&l.last) || s.busy && s.trend == collapsed
	switch {
	case l.last.binding && s.isAsSlowAs(&l.last) && (l.size <= l.floor || loadChanged):
		// A queue would have followed the load.
		l.baseline, l.lowest = max(l.baseline, 0.75*s.latency), max(l.lowest, 0.75*s.latency)
	case !s.binding && !l.saturated() || s.peak <= l.floor:
		l.baseline, l.lowest = 1.25*l.baseline, 1.25*l.lowest
	case l.saturated() && s.trend == collapsed && !s.slowerThan(&l.last, 1.1) && !s.busy:
		l.baseline = max(l.baseline, 0.75*s.latency)
	case s.trend == flat && l.target <= 1.5*l.baseline: // it may have been measured behind a queue
		l.baseline *= 0.95
	}
	l.baseline = min(cmp.Or(l.baseline, s.latency), s.latency)
	l.lowest = min(cmp.Or(l.lowest, s.latency), s.latency)
}

// aim sets the target: higher if the throughput has followed the load, and lower if it has not.
func (l *law) aim(s *sample) {
	usual := min(max(l.shortest/4, negligible), l.usualLatency)
	most := max(usual, 2*l.baseline)
	switch {
	case s.trend == rose || !s.binding || s.drained && !l.saturated():
		l.target = 2 * s.latency
		if !l.saturated() && !s.busy && s.latency < min(l.shortest/8, 2*l.usualLatency) { // nobody is in a hurry
			most = l.target
		}
	case s.trend == flat || l.saturated() && s.slowerThan(&l.last, 1.1):
		l.target = 0.8 * min(l.target, max(s.latency, usual))
	case s.trend == fell:
		l.target = 1.4 * s.latency
	default:
		l.target = 2 * s.latency
	}
	l.target = min(max(l.target, negligible, 1.5*l.baseline), max(most, usual), l.maxLatency())
}

// maxLatency returns the highest latency at which callers still get their replies in time. It disregards timeouts that
// are too short for the resource in any case.
func (l *law) maxLatency() float64 {
	timeout := l.timeout
	if l.shortest > 2*l.lowest {
		timeout = min(timeout, max(l.shortest, 4*l.lowest))
	}
	unavoidable := max(min(1.5*l.lowest, 0.6*l.timeout), min(1.1*l.lowest, 0.9*l.timeout))
	return max(min(0.4*timeout, 0.75*l.callTimeout), min(unavoidable, 0.9*l.callTimeout), negligible)
}

// judge weighs the evidence that more concurrency adds no throughput.
func (l *law) judge(s *sample, gain float64) {
	wait, changed := float64(s.backlog)/l.best, s.trend == rose || s.trend == collapsed
	late := wait > l.timeout || s.refusing && s.latency > 2*l.baseline
	queued := s.load() > 1.25*l.last.load() && s.slowerThan(&l.last, 1.25) && s.latency > negligible
	tried := queued && !changed && l.last.trend != collapsed
	switch {
	case !s.binding && s.latency < l.maxLatency():
		l.evidence = max(l.evidence-1, 0)
	case s.stay > l.timeout || s.latency >= l.callTimeout:
		l.evidence += enoughEvidence
	case l.saturated() && s.refusing:
		l.evidence++
	case l.saturated():
		if s.trend == collapsed || s.trend == rose && wait < min(l.timeout, l.shortest)/2 {
			l.evidence = 0
		}
	case gain < 1.5 && (late || tried && wait > min(l.timeout, l.shortest)/8):
		l.evidence++
	case changed:
		l.evidence = 0
	}
	l.evidence = min(l.evidence, maxEvidence)
}

// needed returns the size that a backlog needs so as not to be late, or 0 if more concurrency is known not to help.
// now describes the present round so far, and its stay is the longest.
func (l *law) needed(now sample) int {
	backlog, most := float64(now.backlog), l.maxStep(now)
	// No queue is risked for a backlog that is well in time. After a collapse that is uncertain, but patient work
	// still must not endanger impatient work.
	inTime := backlog/max(l.best, now.throughput)+2*now.stay < now.timeout/2
	if most < l.ceiling && inTime && (l.last.trend != collapsed || now.timeout > 4*l.shortest) {
		return 0
	}
	// The backlog may wait for a quarter of the time that it can spare.
	spare := max(now.timeout-2.5*now.stay, 0)
	return min(int(math.Ceil(backlog/(1+math.Floor(spare/4/max(now.stay, 1e-6))))), most)
}

// maxStep returns the highest size that may be tried in the present round. A latency that has risen may be a queue. So
// the size then grows in steps, unless the timeouts leave no time for that.
func (l *law) maxStep(now sample) int {
	shortest := min(l.shortest, cmp.Or(now.shortest, never))
	switch {
	case l.saturated():
		return 0
	case l.baseline == 0, max(l.last.latency, now.latency) <= 1.5*l.baseline, now.timeout <= 8*l.baseline:
		return l.ceiling
	}
	latency, harmless := 1.5*l.last.latency, min(0.35*shortest, 0.75*l.callTimeout)
	if l.last.trend == rose || l.last.trend == collapsed || !l.last.binding { // it may not be the load's doing
		latency = max(latency, min(harmless, max(3*l.last.latency, 3*now.latency, l.usualLatency)))
	}
	stay := latency * max(l.last.stay/l.last.latency, 1)
	return int(min(max(l.best, now.throughput)*stay, float64(l.ceiling-1)))
}

// never stands in for a timeout that does not exist, in seconds.
const never = 1e9

func newLaw(floor, ceiling int, usualLatency, callTimeout float64) law {
	return law{
		floor: floor, ceiling: ceiling, usualLatency: usualLatency, callTimeout: callTimeout,
		size: floor, timeout: never, shortest: never,
	}
}

// seconds converts a timeout, of which 0 means none.
func seconds(timeout time.Duration) float64 { return cmp.Or(max(timeout, 0).Seconds(), never) }

// shorter returns the shorter of two timeouts, of which 0 means none.
func shorter(a, b time.Duration) time.Duration {
	if seconds(a) < seconds(b) {
		return a
	}
	return max(b, 0)
}
