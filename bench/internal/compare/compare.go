// Package compare has the statistics of the benchmarks, and the setup of protoactor-go.
package compare

import (
	"log/slog"
	"slices"

	"github.com/asynkron/protoactor-go/actor"
)

// Median returns the median of x, the upper one if there are two.
func Median(x []float64) float64 { return slices.Sorted(slices.Values(x))[len(x)/2] }

// Medians takes one measurement per round from each side. It returns the median of each side, and the median of the
// per-round ratios. Other load on the machine affects both sides of a round alike, so it cancels out of the ratio.
func Medians(ours, theirs []float64) (our, their, ratio float64) {
	ratios := make([]float64, len(ours))
	for i := range ours {
		ratios[i] = ours[i] / theirs[i]
	}
	return Median(ours), Median(theirs), Median(ratios)
}

// NewActorSystem returns a protoactor-go system that logs nothing.
func NewActorSystem() *actor.ActorSystem {
	return actor.NewActorSystem(actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger {
		return slog.New(slog.DiscardHandler)
	}))
}
