package plan

import (
	"context"
	"slices"

	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/sharding"
)

// simulation is a model of the cluster, and what it was made from.
type simulation struct {
	*model.Model
	ctx        context.Context
	from       State
	strategies Strategies
	resized    []sharding.TypeName // worker types whose number of shards changes
}

func newSimulation(ctx context.Context, from State, strategies Strategies) (*simulation, error) {
	m, err := model.Restore(ctx, from.Leader, strategies)
	return &simulation{Model: m, ctx: ctx, from: from, strategies: strategies}, err
}

// capture returns the simulated state, from which further simulations can start.
func (s *simulation) capture() (State, error) {
	leader, err := s.Capture()
	if err != nil {
		return State{}, err
	}
	return State{Leader: leader, OnNode: s.from.OnNode, Workers: CountWorkers(leader, s.State.Members())}, nil
}

func filter[T any](list []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return !keep(v) })
}
