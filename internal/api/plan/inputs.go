package plan

import (
	"cmp"
	"context"
	"slices"

	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Input is what the strategy of a type sees, and the rules that constrain it.
type Input struct {
	Snapshot *pluginapi.Snapshot
	Require  string
	Prefer   []string
	Class    string // the rule of its names, if they have one
}

// Inputs returns the inputs of each type in a state.
func Inputs(ctx context.Context, from State) (inputs []Input, err error) {
	defer explain(&err)
	s, err := newSimulation(ctx, from, nil) // without settle, no strategy is called
	if err != nil {
		return nil, err
	}
	s.Elect()
	for _, t := range s.State.Types() {
		inputs = append(inputs, inputsOf(s.Model, t)...)
	}
	return inputs, nil
}

// inputsOf returns the view of each class that has names and workers, the largest first. If there is none, or the type
// has no names, it returns one input with all numbers.
func inputsOf(m *model.Model, t sharding.TypeName) (inputs []Input) {
	rules, sizes := m.State.Rules(t), map[string]int{}
	require := cmp.Or(rules.Require, rules.InheritedRequire)
	if named := m.NamedType(t); named != nil {
		for k, class := range named.Classes() {
			if class.Wanted == 0 {
				continue
			}
			if in := m.Machine.ClassInput(t, k); len(in.Candidates) > 0 {
				inputs = append(inputs, Input{in, require, rules.Prefer, class.Require})
				sizes[class.Require] = class.Wanted
			}
		}
	}
	if inputs == nil {
		return []Input{{m.Machine.StrategyInput(t), require, rules.Prefer, ""}}
	}
	slices.SortFunc(inputs, func(a, b Input) int {
		return cmp.Or(sizes[b.Class]-sizes[a.Class], cmp.Compare(a.Class, b.Class))
	})
	return inputs
}
