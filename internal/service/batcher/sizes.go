package batcher

import (
	"time"

	"github.com/droverhq/drover/internal/service/contract"
)

// callSizes keeps calls well within their timeout when the work changes from cheap commands to expensive ones, which
// the runtime's limit learns only afterwards. It remembers for each command how many of its turns fit into a call.
type callSizes map[string]callSize

type callSize struct {
	turns    int
	quickest time.Duration // of its calls
}

const (
	unknownTurns = 16 // of a command that has not been answered yet
	maxSizes     = 1024
)

// share returns the part of a call that a request takes.
func (s callSizes) share(r *request) (part float64) {
	for i := range r.entity.Turns {
		if known, ok := s[r.entity.Turns[i].Name()]; ok {
			part += 1 / float64(known.turns)
		} else {
			part += 1.0 / unknownTurns
		}
	}
	return part
}

// learn takes in an answered call. It aims for a quarter of the timeout, or for a little more than the quickest call if
// even that takes longer. In a mixed call any command may be the expensive one, so such a call lowers no size.
func (s callSizes) learn(call []*request, took, timeout time.Duration) {
	counts := make(map[string]int, 4)
	for _, r := range call {
		for i := range r.entity.Turns {
			counts[r.entity.Turns[i].Name()]++
		}
	}
	if len(s) >= maxSizes {
		clear(s)
	}
	took = max(took, time.Microsecond)
	for name, n := range counts { // unordered: each has its own entry
		old, known := s[name]
		if !known {
			old = callSize{unknownTurns, took}
		}
		quickest := min(old.quickest, took)
		turns := int(min(float64(n)*float64(max(timeout/4, 2*quickest))/float64(took), contract.MaxCallTurns))
		if len(counts) > 1 || known && took < timeout/4 {
			turns = max(turns, old.turns)
		}
		s[name] = callSize{max(turns, 1), quickest}
	}
}
