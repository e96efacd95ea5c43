package admission

import "math"

// estimate is what the rounds have shown about a resource. Its fields are 0 before the first round.
type estimate struct {
	capacity float64 // the highest load / latency of recent rounds, which by Little's law is a throughput
	baseline float64 // the latency without this node's queue; when in doubt, too high
	// unloaded is the same, but when in doubt too low. Other nodes' queues in a shared resource inflate the baseline,
	// so only unloaded may justify a latency that is close to the timeouts.
	unloaded float64
	// fastest is the lowest latency of the last minutes, unless the latency has jumped since.
	fastest float64

	load, latency float64 // of the round with which the next ones are compared
	failures      int     // consecutive steps up in the load that have only raised the latency
	pinnedRounds  int
	demand        surge
}

// A latency, load or throughput that has changed by less than these factors may be noise.
const tolerance, step = 1.3, 1.4

const (
	// Other nodes' work is unlikely to raise the latency of a shared resource by more than jump in one round.
	jump = 24
	// fastestMemory is the time in seconds in which estimate.fastest can rise by a factor of e.
	fastestMemory = 30
)

// learn takes in a round.
func (e *estimate) learn(s sample, atFloor, saturated bool) {
	e.demand.learn(s)
	if s.busy { // the longest latency is then the scheduler's, so means take its place
		s.load, s.latency = s.throughput*s.stay, s.stay
	}
	if e.capacity == 0 {
		e.unloaded, e.load, e.latency = s.timeout/3, s.load, s.latency
		e.fastest = s.quickest
	}
	// Behind a queue, the latency is proportional to the load, and follows is 1. Without a queue it is 0.
	grew, shrank := s.load > step*e.load, step*s.load < e.load
	follows := math.Log(s.latency/e.latency) / math.Log(s.load/e.load)
	crowded := s.binding && !s.busy && !saturated && s.latency > 1.2*e.latency && e.crowded(s.latency, s.timeout)
	own, rate := e.unexplained(s.load, s.latency), s.load/s.latency
	switch {
	case s.failed && e.capacity > 0, crowded:
		own = 0
	case s.busy && !atFloor: // the target is close to the baseline, which must follow quickly
		own = min(8*own, 0.3*s.timeout)
		if s.binding && math.Abs(rate/e.capacity-1) < 0.1 {
			e.baseline *= 0.9
		}
	case s.busy, (grew || shrank) && math.Abs(follows) < 0.25:
		own = s.latency
	}
	if grew && math.Abs(follows-1) < 0.25 && !s.busy { // so the previous latency was mostly a queue too
		own, e.baseline = 0, min(e.baseline, max(e.unloaded, e.latency/4))
	}
	if own > tolerance*e.gradual() && !saturated {
		e.fastest = own
	}
	var remembered float64 // because a round may happen to have none of the slow commands
	if !saturated && !s.busy {
		remembered = e.baseline * math.Exp(-s.duration/min(2*s.timeout, 60))
	}
	e.baseline = max(min(max(e.baseline, own), s.latency), remembered)
	e.capacity = max(0.9*e.capacity, rate)
	if e.capacity > 1.8*rate { // the resource has changed
		e.capacity = rate
	}

	queued := e.queued(s.latency)
	if !queued || grew && follows < 0.6 || own > s.latency/2 {
		e.failures = 0
	} else if grew {
		e.failures++
	}
	if !queued || grew || shrank {
		e.load, e.latency = s.load, s.latency
	}
	if !queued && !saturated && !s.binding {
		e.unloaded, e.fastest = s.latency, e.fastest*math.Exp(s.duration/fastestMemory)
	}
	e.unloaded = min(e.unloaded, e.baseline, s.latency)
	e.fastest = min(e.fastest, s.latency)
}

// flooded reports whether far more work than usual arrives for a resource that has lately needed only a tiny part of
// a timeout. A rising latency is then probably a queue. Without a surge, it is more likely a change in the resource.
func (e *estimate) flooded(timeout float64) bool { return e.demand.surging && timeout > 60*e.fastest }

// gradual returns the highest latency that is not a jump. Next to a tiny latency, any queue would be one.
func (e *estimate) gradual() float64 { return jump * max(e.latency, 0.02) }

// crowded reports whether a latency counts as a queue although this node's load does not explain it. Other nodes get
// the same flood, and add to the queue of a shared resource.
func (e *estimate) crowded(latency, timeout float64) bool {
	return e.flooded(timeout) && latency < e.gradual() && timeout > 4*e.baseline
}

// queued reports whether a latency shows a queue inside the resource.
func (e *estimate) queued(latency float64) bool { return latency > tolerance*e.baseline }

// unexplained returns the part of a latency that a queue of so much load cannot have caused.
func (e *estimate) unexplained(load, latency float64) float64 {
	if e.capacity == 0 {
		return latency
	}
	return latency - step*load/e.capacity
}

// pinned takes in whether the latency is above what any node aims for.
// Nodes that share the resource would drain it within a few such rounds, so a lasting latency is the resource's own.
func (e *estimate) pinned(s sample, pinned bool) {
	e.pinnedRounds++
	if !pinned || !s.binding || s.failed || s.late || s.latency < step*e.unloaded {
		e.pinnedRounds = 0
	}
	// Other nodes aim for half of the timeout, and need longer to make room.
	if e.pinnedRounds > 30 || e.pinnedRounds > 4 && math.Abs(s.latency/s.timeout-0.5) > 0.08 {
		e.baseline, e.unloaded, e.fastest = s.latency, s.latency, s.latency
	}
}

// shortest returns the shortest of the callers' timeouts, unless no limit could meet it.
func (e *estimate) shortest(s sample) float64 {
	if s.shortest > max(2*e.unloaded, tolerance*e.baseline) {
		return min(s.shortest, s.timeout)
	}
	return s.timeout
}
