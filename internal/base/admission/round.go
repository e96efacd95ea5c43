package admission

import (
	"cmp"
	"time"
)

// sample is what a law learns from a round. Times are in seconds.
type sample struct {
	duration, throughput float64

	// The load is the most units that were inside when a completed one entered, and the latency is the longest time
	// that one held its place. Both belong to the same work, whenever the round has ended.
	load, latency     float64
	inside            float64 // latency, without the wait for the next call or commit
	stay              float64 // the mean time that a place was held
	quickest, slowest float64 // the durations of the shortest and the longest call
	gap               float64 // the longest time without a completion

	timeout, shortest float64 // the mean and the shortest of the callers
	shortestAge       float64 // since a caller had that

	backlog int  // the units that were inside or waiting at the end
	binding bool // work has waited for the limit
	failed  bool // calls have timed out
	light   bool // an entity had only one message
	shared  bool // several entities were inside
	late    bool // admitted work has missed its timeouts
	expired bool // waiting work has missed its timeouts
	// overdrawn is set if a quiet tenant has let the load exceed the size.
	overdrawn bool
	signals
}

// backlogged reports whether much work has waited, rather than a few items now and then.
func (s sample) backlogged() bool { return s.binding && float64(s.backlog) >= 1.5*s.load }

// signals is what the queue tells a limit about the circumstances.
type signals struct {
	refusing bool // requests are being refused
	skewed   bool // the backlog of a tenant, an entity or background work could delay other callers
	busy     bool // the node's own processors are saturated
}

func (s *signals) add(other signals) {
	*s = signals{s.refusing || other.refusing, s.skewed || other.skewed, s.busy || other.busy}
}

// round sums up what has happened at a Limit since its size was last adapted. See sample for the fields of that name.
type round struct {
	number      uint32
	age         time.Duration
	size, start int // the limit and the units inside, when it began
	pending     int // those of them that are still inside
	peak, load  int

	binding, light, late, expired, overdrawn bool

	waiting  demand // summed over the ticks
	shortest time.Duration
	mail     int // the most messages that did not fit into their entity's call

	units, failed                   float64 // that have completed, and those of them whose call has timed out
	largest                         int     // the most units that have completed together
	stays                           float64 // the sum over the units
	timeouts                        float64 // likewise, weighted by stay
	longest, quickest, slowest, gap time.Duration
}

const (
	// roundUnits is the least work from which a round draws conclusions, unless that would take long.
	roundUnits = 24
	// negligible is a latency that delays nobody, in seconds.
	negligible = 0.05
	// shortestLasts is how long the shortest timeout is remembered, in seconds.
	shortestLasts = 10
	// never stands in for a timeout that does not exist, in seconds.
	never = 1e9
)

// add records units that have completed. timeout is theirs, or 0 if it is not known.
func (r *round) add(units int, took, stay, timeout time.Duration) {
	n, stay := float64(units), max(stay, time.Microsecond)
	r.units, r.largest, r.stays = r.units+n, max(r.largest, units), r.stays+n*stay.Seconds()
	r.longest, r.slowest = max(r.longest, stay), max(r.slowest, took, time.Microsecond)
	r.quickest = shorter(r.quickest, max(took, time.Microsecond))
	r.timeouts += n * stay.Seconds() * timeout.Seconds()
}

// isComplete reports whether the round has seen enough: usually, when the work from before its start has left. Work
// that takes longer than overdue may hang.
func (r *round) isComplete(overdue time.Duration, saturated bool) bool {
	stay := r.stays / r.units
	if r.age.Seconds() < negligible && !(r.binding && stay < negligible/4) { // unless the size is far too small
		return false
	}
	turnedOver := r.pending <= r.start/8 && r.age.Seconds() >= stay
	late := r.waiting.items > 0 && 2*min(r.longest, r.age) > r.waiting.timeout()
	return turnedOver && (r.units >= roundUnits || r.age > overdue) || late && !saturated || r.age > 4*overdue
}

// sample returns the result. If the round has seen no timeouts, those of the previous one apply. Calls that have timed
// out would have taken longer, so only a quarter of their load counts.
func (r *round) sample(backlog int, previous *sample) sample {
	s := sample{
		duration: r.age.Seconds(), throughput: max(r.units-r.failed, 1) / r.age.Seconds(),
		load: float64(r.load) * (1 - 0.75*r.failed/r.units), latency: r.longest.Seconds(),
		stay: r.stays / r.units, slowest: r.slowest.Seconds(), gap: r.gap.Seconds(),
		quickest: r.quickest.Seconds(),
		inside:   max(r.slowest, r.longest-r.slowest).Seconds(),
		shortest: seconds(r.shortest),
		backlog:  backlog + r.mail, overdrawn: r.overdrawn, binding: r.binding, failed: r.failed > 0,
		shared: r.peak > r.largest, light: r.light, expired: r.expired, signals: r.waiting.signals,
	}
	if previous.shortest > 0 && previous.shortest < s.shortest && previous.shortestAge < shortestLasts {
		s.shortest, s.shortestAge = previous.shortest, previous.shortestAge+s.duration
	}
	if r.waiting.items > 0 {
		s.timeout = r.waiting.timeout().Seconds()
	}
	// Slow work may have more time than the rest.
	s.timeout = cmp.Or(max(s.timeout, r.timeouts/r.stays), previous.timeout, never)
	s.late = r.late || r.failed > r.units/4 || s.stay > s.timeout/2 && (s.stay+s.latency)/2 > s.timeout
	return s
}

// seconds converts a timeout, of which 0 means none.
func seconds(timeout time.Duration) float64 { return cmp.Or(max(timeout, 0).Seconds(), never) }

// shorter returns the shorter of two timeouts, of which 0 means none.
func shorter(a, b time.Duration) time.Duration {
	if a > 0 && (b <= 0 || a < b) {
		return a
	}
	return max(b, 0)
}
