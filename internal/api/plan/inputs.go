package plan

import (
	"cmp"
	"context"

	"github.com/droverhq/drover/pluginapi"
)

// Input is what the strategy of a type sees, and the rules that constrain it.
type Input struct {
	Snapshot *pluginapi.Snapshot
	Require  string
	Prefer   []string
}

// Inputs returns the input of each type in a state.
func Inputs(ctx context.Context, from State) (inputs []Input, err error) {
	defer explain(&err)
	s, err := newSimulation(ctx, from, nil) // without settle, no strategy is called
	if err != nil {
		return nil, err
	}
	s.Elect()
	for _, t := range s.State.Types() {
		rules := s.State.Rules(t)
		inputs = append(inputs,
			Input{s.Machine.StrategyInput(t), cmp.Or(rules.Require, rules.InheritedRequire), rules.Prefer})
	}
	return inputs, nil
}
