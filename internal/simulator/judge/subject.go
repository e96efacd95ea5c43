package judge

import (
	"context"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/pluginapi"
)

// Subject is the strategy that is judged. The judge's own calls of it have no effect on the cluster or the memo.
// The zero value states no goal.
type Subject struct {
	Context  context.Context
	Strategy *host.Strategy
	// Prepare, if it is set, returns the input that the strategy gets for one of the coordinator's.
	Prepare func(*pluginapi.Snapshot) *pluginapi.Snapshot
	// IgnoresCapacity is what the strategy says of itself. All nodes then have equal weights.
	IgnoresCapacity bool
}

func (s *Subject) input(in *pluginapi.Snapshot) *pluginapi.Snapshot {
	if s.Prepare == nil {
		return in
	}
	return s.Prepare(in)
}

func (s *Subject) goal(in *pluginapi.Snapshot) (*pluginapi.Goal, error) {
	if s.Strategy == nil {
		return nil, nil
	}
	return s.Strategy.Goal(s.Context, s.input(in))
}

// moves returns those of a rebalance, or none if it fails.
func (s *Subject) moves(in *pluginapi.Snapshot) []pluginapi.Move {
	return s.Strategy.Rebalance(s.Context, s.input(in)).Plan.Moves
}

// weights returns the capacity of each node, as far as the strategy goes by it.
func (s *Subject) weights(in *pluginapi.Snapshot) []float64 {
	weights := make([]float64, len(in.Nodes))
	for n := range weights {
		weights[n] = float64(max(in.Nodes[n].Weight, 1))
		if s.IgnoresCapacity {
			weights[n] = 100
		}
	}
	return weights
}
