package admission

import "math"

// law is the control law that the package comment describes. Times are in seconds, and work is in units.
type law struct {
	floor, ceiling int
	minTarget      float64 // a latency that is not worth lowering
	callTimeout    float64 // of a service; never for other resources

	estimate
	size      int
	behind    float64 // for how long the backlog has been about a timeout long, or longer
	saturated bool    // requests may be refused
	contended bool    // a queue inside the resource would delay callers who have not caused it
}

const (
	headroom = 8 // the target latency, in baselines
	trials   = 3 // how often more concurrency must have failed to add throughput
)

// adapt takes in a round, and sets the size.
func (l *law) adapt(s sample) {
	l.learn(s, l.size == l.floor || s.load <= float64(l.floor), l.saturated)
	if s.overdrawn && s.load > 1.5*float64(l.size) && !s.busy && !l.saturated {
		l.baseline = max(l.baseline, s.quickest) // a lower size would not lower the latency
	}
	l.behind += s.duration
	if !s.binding || float64(s.backlog) < 0.85*s.throughput*s.timeout {
		l.behind = 0
	}
	l.saturated = l.overloaded(s) || l.saturated && (s.binding || s.refusing)
	l.contended = s.skewed && l.saturated || s.binding && s.timeout > 4*l.shortest(s)

	slack := l.slack(s)
	if !s.late && !s.failed && s.latency > s.timeout && s.stay < s.timeout/2 { // no limit could save the slowest
		slack = max(slack, s.timeout/4/s.stay)
	}
	slow := s.latency > 0.55*s.timeout && s.stay > 0.9*s.latency && !l.queued(s.latency)
	l.pinned(s, l.saturated && slow)
	size := min(l.capacity*max(l.target(s), l.minTarget), s.load*slack, never)
	if s.overdrawn { // leave room for the extra quarter
		size *= min(max(float64(l.size)/s.load, 0.8), 1)
	}
	if !s.binding { // a size that is not used is not proven
		size = min(size, 3*headroom*s.load)
	}
	// The constant term lets nodes that share a resource converge to equal shares.
	l.size = max(min(int(math.Round(size))+min(l.floor/2, 4), l.ceiling), l.lowest())
}

// lowest returns the least size. Even one turn in each call can be too much for a service that many nodes share.
func (l *law) lowest() int {
	if l.saturated && l.callTimeout < never {
		return min(l.floor, 4)
	}
	return l.floor
}

// overloaded reports whether a round completes the evidence for refusing requests.
func (l *law) overloaded(s sample) bool {
	wait := float64(s.backlog) / max(l.capacity, s.throughput) / s.timeout // in timeouts
	tried := l.failures >= trials
	hopeless := s.latency > max(s.timeout/8, 3*s.gap) && wait*float64(l.failures) > trials
	// Expiry keeps a backlog from growing beyond its timeout, so it counts too if it stays near that.
	return s.late || wait > 1 && (tried || hopeless || s.expired) || l.behind > 2*max(s.timeout, s.duration)
}

// target returns the latency beyond which more concurrency is not expected to pay.
func (l *law) target(s sample) float64 {
	switch {
	case s.busy && l.queued(s.stay):
		return l.baseline
	case s.busy:
		return 1.6 * l.baseline
	case !l.saturated && !l.contended && (l.failures < trials || !s.backlogged()):
		return max(headroom*l.baseline, 2*s.latency)
	}
	return headroom * l.baseline
}

// slack returns the factor by which the latency may grow within the timeouts.
func (l *law) slack(s sample) float64 {
	call := 0.85 * l.callTimeout / s.slowest
	if l.failures > 0 { // behind a queue, the duration of a call varies with the other calls
		call *= 0.8
	}
	if !l.saturated && !l.contended {
		return min(l.trialLatency(s)/s.latency, 1.1*call)
	}
	timeout, own := l.shortest(s), l.baseline
	if l.saturated {
		own = min(own, 2*l.unloaded) // a wait for the next call or commit can double it
	}
	most := 0.9 * timeout
	if !l.saturated { // another caller first waits for a free place
		most = min(most, max(timeout-s.gap, timeout/2))
	}
	if l.contended {
		if !s.busy { // the wait for a free call does not count
			own = max(own, s.quickest) * s.latency / s.inside
		}
		most = min(most, max(timeout/5, 1.5*own))
	}
	return min(most/s.latency, max(0.48*timeout, 1.5*l.unloaded)/s.inside, call)
}

// trialLatency returns the highest latency at which more concurrency may be tried. A quick resource can show its
// capacity far below the timeouts, which leaves room for the trials of other nodes.
func (l *law) trialLatency(s sample) float64 {
	long := s.backlogged() && float64(s.backlog) > 0.3*l.capacity*s.timeout
	if !long || !l.flooded(s.timeout) || l.failures == 0 || !l.queued(s.latency) {
		return 0.9 * s.timeout
	}
	latency := max(0.3*s.timeout, 3*l.baseline)
	if l.failures == 1 { // one is no evidence yet
		latency = max(latency, tolerance*s.latency)
	}
	return min(latency, 0.9*s.timeout)
}

// needed returns the size with which the backlog starts within a quarter of its timeout, if the resource runs all of
// it side by side. now describes the present round so far, in which a latency of own has not come from a queue.
func (l *law) needed(now sample, own float64) int {
	crowded := l.crowded(max(now.latency, own), now.timeout)
	own = max(own, l.baseline)
	if l.saturated || l.contended || crowded || now.busy && l.capacity > 0 || own > now.timeout {
		return 0
	}
	// There is no time for further rounds if a timeout spans only a few completions.
	hurried := 4*own > now.timeout || 6*now.gap > now.timeout && l.failures < trials-1
	size := float64(now.backlog)
	switch {
	case hurried && now.latency > 3*own:
		size = min(size, 0.9*now.timeout*max(l.capacity, now.load/now.latency))
	case hurried:
	case now.latency > tolerance*own:
		return 0
	default:
		if now.timeout > 3*l.callTimeout { // a mistake would make calls time out, and the callers can wait
			own = min(own, 2*now.quickest)
		}
		size *= 4 * own / now.timeout
	}
	return min(int(math.Ceil(size)), l.ceiling)
}
