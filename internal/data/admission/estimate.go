package admission

// estimate is what the rounds have shown about a resource. Its fields are 0 before the first round.
type estimate struct {
	best     float64 // the highest throughput of recent rounds
	baseline float64 // the latency without this node's queue
	// unloaded is the baseline as seen without a backlog. Other nodes' queues in a shared resource can inflate the
	// baseline, so only unloaded may justify a latency that is close to the timeouts.
	unloaded float64
	tooSlow  int // consecutive rounds near the floor that have taken more than half of the timeout
}

// learn takes in a round, and reports whether the throughput has risen.
func (e *estimate) learn(s sample, floor int, saturated bool) (rose bool) {
	gain := s.throughput / e.best
	rose, e.best = gain > 1.1, max(min(0.9*e.best, 4*s.throughput), s.throughput)

	// A queue does not lower the throughput, so a latency that comes with a large drop is the resource's own.
	drop, light := 1-gain/0.7, floor+min(floor, 8)
	if s.busy { // the target is close to the baseline, which must therefore follow quickly in both directions
		drop, light = 8*drop, floor
		if s.binding && !rose && gain > 0.9 {
			e.baseline *= 0.9
		}
	}
	own := min(drop*s.latency, 0.3*s.timeout)
	switch {
	case e.baseline == 0, s.peak <= light:
		own = s.latency
	case gain > 1.25 && s.binding && !s.busy: // more concurrency has paid, so the target stays above this latency
		own = 2 * s.latency / headroom
	}
	e.baseline = min(max(e.baseline, own), s.latency)

	e.tooSlow++
	if s.inside < s.timeout/2 || s.peak > 8*floor {
		e.tooSlow = 0
	}
	switch {
	case e.tooSlow > 10: // nodes that share the resource would have drained it by now
		e.baseline, e.unloaded = s.latency, s.latency
	case !s.binding && !saturated && s.latency < 1.2*e.baseline:
		e.unloaded = e.baseline
	default:
		e.unloaded = min(e.unloaded, e.baseline)
	}
	return rose
}

// wait predicts how long a backlog takes, in timeouts.
func (e *estimate) wait(s sample) float64 { return float64(s.backlog) / e.best / s.timeout }
