package admission

import "time"

// sample is what a law learns from a round. Times are in seconds, and timeouts are 0 if no caller has waited.
type sample struct {
	throughput float64
	latency    float64 // in the resource itself
	stay       float64 // the mean time inside, which includes the wait for a free call
	trend      trend   // set by the law

	peak    int  // of the units inside
	backlog int  // the units that were inside or waiting at the end
	binding bool // work has waited for the limit
	drained bool // but not all the time, so the arrivals have determined the throughput

	timeout, shortest float64 // the mean and the shortest of the callers
	refusing          bool    // requests were refused, or about to be late
	busy              bool    // the node's own processors were saturated
}

// load returns the mean number of units inside, without those that hang.
func (s *sample) load() float64 { return s.throughput * s.stay }

func (s *sample) slowerThan(earlier *sample, factor float64) bool {
	return s.latency > factor*earlier.latency
}

func (s *sample) isAsSlowAs(earlier *sample) bool {
	return !s.slowerThan(earlier, 1.1) && !earlier.slowerThan(s, 1.1)
}

func (s *sample) hasOtherLoad(earlier *sample) bool {
	ratio, peaks := s.load()/earlier.load(), float64(s.peak)/float64(earlier.peak)
	return min(ratio, peaks) > 1.5 || max(ratio, peaks) < 1/1.5
}

// round sums up what has happened at a Limit since its size was last adapted.
type round struct {
	number           uint32
	age              time.Duration
	start            int // units inside
	pending          int // those of them that are still inside
	peak             int
	binding, drained bool

	waiting  demand        // summed over the ticks
	shortest time.Duration // see sample
	mail     int           // messages that did not fit into their entities' calls

	units                     float64 // that have completed
	stays, latencies, squares float64 // sums over those units
	timeouts                  float64 // likewise, weighted by latency
	longest                   time.Duration
}

// roundUnits is the least work from which a round draws conclusions, unless that would take long.
const roundUnits = 24

// latencyOf returns the latency of work that has taken so long in the resource, and stay in all. A turn has to wait
// for half a call on average, however few turns there are. A longer wait is a queue.
func latencyOf(took, stay time.Duration) float64 {
	return max(took.Seconds(), stay.Seconds()/1.5, 1e-6)
}

// add records units that have completed. timeout is theirs, or 0 if it is not known.
func (r *round) add(units int, latency float64, stay, timeout time.Duration) {
	n, stay := float64(units), max(stay, time.Microsecond)
	r.units, r.stays, r.longest = r.units+n, r.stays+n*stay.Seconds(), max(r.longest, stay)
	r.latencies, r.squares = r.latencies+n*latency, r.squares+n*latency*latency
	r.timeouts += n * latency * timeout.Seconds()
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

// sample returns the result. Its latency weights each unit by its duration, so in a mixture it is that of the slow
// work.
func (r *round) sample(backlog int) sample {
	s := sample{
		throughput: r.units / r.age.Seconds(), latency: r.squares / r.latencies, stay: r.stays / r.units,
		peak: r.peak, backlog: backlog + r.mail, binding: r.binding, drained: r.drained,
		shortest: r.shortest.Seconds(), refusing: r.waiting.refusing, busy: r.waiting.busy,
	}
	if r.waiting.items > 0 {
		s.timeout = r.waiting.timeout().Seconds()
	}
	s.timeout = max(s.timeout, r.timeouts/r.latencies) // slow work may have more time than the rest
	return s
}
