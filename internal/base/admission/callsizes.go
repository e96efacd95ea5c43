package admission

import "time"

// CallSizes keeps the calls of a service within their timeout when the work changes from cheap commands to expensive
// ones, which its Limit learns only afterwards. It remembers for each command how many of its turns fit into a call.
// It never refuses a turn.
type CallSizes map[string]callSize

type callSize struct {
	turns   int
	single  time.Duration // its first call, or its slowest call with one turn
	latest  time.Duration // call
	growing bool          // the latest call took no longer than that
}

const (
	// UnknownTurns is the size of a call of a command that has not been answered yet.
	UnknownTurns = 16
	maxSizes     = 1024
)

// Share returns the part of a call that one turn of a command takes, if its caller has so much time left (0: no
// limit). Without evidence against larger calls, a turn that cannot wait for several more calls takes no part.
func (s CallSizes) Share(command string, left time.Duration) float64 {
	size, known := s[command]
	switch {
	case !known:
		return 1.0 / UnknownTurns
	case size.growing && seconds(left) < 4*size.latest.Seconds():
		return 0
	}
	return 1 / float64(size.turns)
}

// Learn takes in an answered call with so many turns of each command. It aims for a quarter of the timeout, or for
// more if a single turn needs that. In a mixed call any command may be the expensive one, so it lowers no size.
func (s CallSizes) Learn(turns map[string]int, took, timeout time.Duration) {
	if len(s) >= maxSizes {
		clear(s)
	}
	took = max(took, time.Microsecond)
	for command, n := range turns { // unordered: each has its own entry
		size, known := s[command]
		if !known {
			size.turns = UnknownTurns
		}
		if !known || n == 1 {
			size.single = max(size.single, took)
		}
		aim := max(timeout/4, min(2*size.single, (size.single+timeout)/2))
		fit := float64(n) * float64(aim) / float64(took)
		size.latest, size.growing = took, took < size.single*13/10
		if len(turns) > 1 || known && took < max(aim, timeout/2) {
			fit = max(fit, float64(size.turns))
		}
		size.turns = int(min(fit+0.99, 1<<16))
		s[command] = size
	}
}
