package runner

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
)

// evenInEU keeps the even shards in the zone eu.
type evenInEU struct{}

func (evenInEU) Policy(*policy.Config) policy.Policy {
	return policy.Policy{Name: "eu", Require: []policy.Rule{{
		Nodes:  func(n *pluginapi.Node) bool { return n.Zone == "eu" },
		Shards: func(shard uint32) bool { return shard%2 == 0 },
	}}}
}

// goalOnly hides the terms of a policy, as a module of v0.9.0 does.
type goalOnly struct {
	pluginapi.Strategy
	pluginapi.GoalStater
}

func TestRulesOfAGoalAreThoseOfTheTerms(t *testing.T) {
	for _, c := range []struct{ nodes, inEU int }{{0, 0}, {3, 3}, {3, 2}, {200, 150}} {
		in := &pluginapi.Snapshot{Type: "t", Owners: make([]uint32, 5)}
		for n := range c.nodes {
			node := pluginapi.Node{Name: fmt.Sprintf("n%03d", n), Zone: "us", Weight: 100, State: pluginapi.StateUp}
			if n < c.inEU {
				node.Zone = "eu"
			}
			in.Nodes, in.Candidates = append(in.Nodes, node), append(in.Candidates, n)
		}
		declared := func(impl pluginapi.Strategy) Declared {
			s, err := host.NewNative("eu", impl, nil)
			require.NoError(t, err)
			d, err := DeclaredBy(t.Context(), s, in)
			require.NoError(t, err)
			return d
		}
		eu := policy.Strategy[evenInEU]{}
		terms, goal := declared(eu), declared(goalOnly{eu, eu})
		for _, pair := range [][2]Declared{{terms, goal}, {goal, terms}} {
			assert.Empty(t, pair[0].Freed(&pair[1].Terms, in).Shards, c)
			freed := pair[0].Freed(&constraint.Terms{}, in)
			assert.Equal(t, []uint32{0, 2, 4}, freed.Shards, c)
			assert.Equal(t, c.inEU < c.nodes, freed.Node != "", c)
		}
	}
}

// allInEU keeps all shards in the zone eu.
type allInEU struct{}

func (allInEU) Policy(*policy.Config) policy.Policy {
	return policy.Policy{Name: "eu", Require: []policy.Rule{{
		Nodes: func(n *pluginapi.Node) bool { return n.Zone == "eu" },
	}}}
}

// A named type refuses a policy that selects shards by number, also one that exports no terms.
func TestGoalShowsSelectionByNumber(t *testing.T) {
	some, all := policy.Strategy[evenInEU]{}, policy.Strategy[allInEU]{}
	for impl, selects := range map[goalOnly]bool{{some, some}: true, {all, all}: false} {
		s, err := host.NewNative("eu", impl, nil)
		require.NoError(t, err)
		d, err := DeclaredBy(t.Context(), s, OneNode("t", 5, pluginapi.Node{}))
		require.NoError(t, err)
		assert.Equal(t, selects, d.ByNumber != "")
	}
}
