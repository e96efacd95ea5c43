package admission

import "time"

// Advice tells a service's batcher how to fill its next calls.
type Advice struct {
	// Unproven is set if many turns are admitted on the strength of quick calls. If they turn out to be expensive, the
	// limit learns that too late, so CallSizes has to keep their calls small.
	Unproven bool
	// CallTurns, unless it is 0, spreads the turns evenly over the service's calls. One large call beside small ones
	// would take far longer than they do, and would hide a queue until it ends.
	CallTurns int
	// Gather is how long a free call waits for turns. The turns of a call leave the limit together. Without a pause,
	// the first of their successors would get the call to itself, and the others would wait for a whole call.
	Gather time.Duration
}

// gatherShare is the part of a call's duration for which the next one gathers turns.
const gatherShare = 0.02

// Advice returns the advice for turns that begin now.
func (l *Limit) Advice() (a Advice) {
	slowest := max(l.baseline, max(l.Stay(), l.silence).Seconds())
	a.Unproven = l.held > UnknownTurns && l.baseline > 0 && slowest < l.callTimeout/10
	if l.saturated || l.contended {
		a.CallTurns = l.size/l.floor + 1
	} else if l.size == l.round.size && l.last.timeout > 2*headroom*l.baseline { // nothing is in a hurry
		a.CallTurns = l.size/min(l.floor, 4) + 1
	}
	if l.gathers() {
		a.Gather = time.Duration(gatherShare * l.last.quickest * float64(time.Second))
	}
	return a
}

// gathers reports whether a saturated service is so slow that its turns have no time to wait for a free call.
func (l *Limit) gathers() bool {
	return l.saturated && l.callTimeout < never && 20*min(l.last.quickest, 2*l.unloaded) > l.last.timeout
}
