package admission

import "math"

// surge tells more demand from a slower resource. Both cause a backlog, but only the first raises the arrival rate.
type surge struct {
	usual   float64 // the throughput of recent rounds in which no work has waited
	served  float64 // the units of all such rounds
	surging bool    // work arrives much faster than usual, or the backlog from that is still there
}

const (
	usualMemory = 2  // seconds
	usualUnits  = 50 // fewer say nothing about the usual work, which may have rare slow commands
)

// learn takes in a round.
func (d *surge) learn(s sample) {
	if !s.binding {
		d.served += s.throughput * s.duration
		d.usual += (s.throughput - d.usual) * min(s.duration/usualMemory, 1)
	}
}

// tick takes in the units that have arrived in the present round so far.
func (d *surge) tick(units, seconds float64, itemUnits int, backlog bool) {
	arrived, expected := units/float64(itemUnits), d.usual*seconds/float64(itemUnits)
	noise := 2*math.Sqrt(expected) + 2
	d.surging = d.served > usualUnits && arrived > step*expected+noise || d.surging && backlog
}
