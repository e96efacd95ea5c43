package admission

import (
	"cmp"
	"math"
)

// law is the control law that the package comment describes. Times are in seconds, and work is in units.
type law struct {
	floor, ceiling int
	minTarget      float64 // a latency that is not worth lowering
	callTimeout    float64 // of a service; never for other resources

	estimate
	probe     probe
	size      int
	stagnant  bool // in the last round, a queue inside the resource has added no throughput
	saturated bool // requests may be refused
}

// headroom is the target latency, in baselines. If each call has a fixed cost, that then takes a twelfth of the time.
const headroom = 12

// adapt takes in a round, and sets the size.
func (l *law) adapt(s sample) {
	rose := l.learn(s, l.floor, l.saturated)
	queued := (l.saturated || s.contended) && s.binding && !s.busy && s.latency > 3*l.baseline
	most, own := l.probe.observe(s, l.size, queued)
	if own {
		l.baseline = s.latency
	}
	tried := s.contended || s.busy || l.size == l.ceiling ||
		s.latency > min(s.timeout/8, s.shortest/8, l.callTimeout/2, 2)
	l.stagnant = tried && !rose && (s.binding || s.stay > s.timeout/2) && l.hasQueue(s)
	switch {
	case s.late, (l.stagnant || s.expired) && l.wait(s) > 1:
		l.saturated = true
	case !s.binding && !s.refusing:
		l.saturated = false
	}
	// By Little's law, the load is the throughput times the stay. Behind a queue, the latency is proportional to it.
	wanted := l.best * s.stay * max(l.target(s), l.minTarget) / s.latency
	allowed := min(float64(s.peak), s.throughput*s.longest) * l.slack(s)
	if !s.binding { // a size that is not used is not proven
		wanted = min(wanted, float64(2*headroom*s.peak))
	}
	// The constant term lets nodes that share a resource converge to equal shares.
	size := int(math.Round(min(wanted, allowed, never))) + min(l.floor/2, 4)
	l.size = max(min(size, cmp.Or(most, l.ceiling)), l.floor)
}

// target returns the latency beyond which more concurrency is not expected to pay.
func (l *law) target(s sample) float64 {
	switch {
	case s.busy && s.latency > 1.3*l.baseline:
		return l.baseline
	case s.busy:
		return 1.6 * l.baseline
	case !l.saturated && !s.contended && l.wait(s) > 0.25: // try more before anything is refused
		return max(headroom*l.baseline, min(2*s.latency, s.timeout/4, s.shortest/4))
	}
	return headroom * l.baseline
}

// slack returns the factor by which the latency may grow within the timeouts.
func (l *law) slack(s sample) float64 {
	timeout := s.timeout
	if (l.saturated || s.contended) && s.shortest > 2*l.baseline { // nothing could save a shorter one
		timeout = min(timeout, s.shortest)
	}
	most := timeout
	if l.saturated || s.contended {
		most = max(0.48*timeout, 1.2*l.unloaded)
	}
	if s.contended {
		most = min(most, max(timeout/4, 1.5*l.baseline))
	}
	return min(most/s.inside, 0.93*timeout/s.longest, 0.9*l.callTimeout/s.slowest)
}

// hasQueue reports whether the latency shows a queue inside the resource. If a timeout spans only a few completions,
// there is no time to correct a mistake, so the backlog must exceed its timeouts as well.
func (l *law) hasQueue(s sample) bool {
	if l.baseline == 0 || s.latency < 2*l.baseline {
		return false
	}
	tooLong := s.binding && l.wait(s) > 1 && s.timeout > 16*l.baseline && s.gap < 2*headroom*l.baseline
	// Unlike the calls of a service, nothing else bounds the work in a store.
	quickStore := s.binding && l.callTimeout == never && s.timeout > 64*l.baseline
	return s.contended || s.timeout > 8*max(l.baseline, s.gap) || tooLong || quickStore
}

// needed returns the size with which the backlog starts in time. It is 0 if the backlog can wait for the next rounds,
// or if more concurrency would not help. now describes the present round so far.
func (l *law) needed(now sample) int {
	rounds := now.timeout / now.stay
	switch {
	case l.saturated, l.hasQueue(now), rounds < 1:
	case now.contended && rounds < 16:
		return min(int(math.Ceil(float64(now.backlog)*min(8/rounds, 1))), l.ceiling)
	case !now.contended && (rounds < 8 || now.timeout < 32*cmp.Or(l.baseline, now.stay)):
		return min(now.backlog, l.ceiling)
	}
	return 0
}
