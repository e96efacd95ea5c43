package policy

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
)

func firstNodes(count int) []Rule {
	return []Rule{{Nodes: func(n *pluginapi.Node) bool { return number(n) < count }}}
}

func TestExcludedNodesHaveNoPartInAShare(t *testing.T) {
	for _, p := range []Policy{{Require: firstNodes(4)}, {Prefer: firstNodes(4)}} {
		p.Share = []Share{{5, firstNodes(1)[0].Nodes}}
		s := holding(times(1000, 1), make([]int, 14)...)
		assert.Equal(t, 50, place(p, s)[0])
		capacities := goalOf(p, s).Loads[0].Capacities
		assert.InDelta(t, 5/95., float64(capacities[0])/float64(3*capacities[1]), 1e-6)
	}
}

func TestExcludedNodesDoNotMakeALoadQuiet(t *testing.T) {
	for _, p := range []Policy{{Require: firstNodes(3)}, {Prefer: firstNodes(3)}} {
		p.Balance = []Load{{Of: Traffic}}
		counts := append([]int{20, 20, 20}, make([]int, 99)...)
		s := holding(slices.Concat(times(20, 45_000), times(40, 1000)), counts...)
		s.Load.RateSlow = s.Load.Metric("x")
		assert.Less(t, slices.Max(settle(t, p, s)), 370_000.0)
	}
}

func TestIdleShardsDoNotFillANode(t *testing.T) {
	for _, nodes := range []int{8, 64, 100, 1000} {
		counts := slices.Repeat([]int{1}, nodes)
		counts[0], counts[nodes-1] = 2, 2000
		s := holding(slices.Concat(times(nodes, 1000), times(2000, 0)), counts...)
		assert.EqualValues(t, 1000, slices.Max(settle(t, byX, s)), nodes)
	}
}

func TestAllocationSpreadsShardsWhenItsStepsRunOut(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for _, nodes := range []int{100, 200, 1000} {
		for _, selected := range []func(uint32) bool{nil, func(s uint32) bool { return s > 0 }} {
			s, y := holding(make([]uint32, 1024), make([]int, nodes)...), make([]uint32, 1024)
			for shard := range y {
				s.Load.Metric("x")[shard], y[shard] = r.Uint32N(1000), r.Uint32N(1000)
			}
			s.Load.Metrics = append(s.Load.Metrics, pluginapi.ShardMetric{Name: "y", Values: y})
			p := Policy{Balance: []Load{{Of: "x"}, {Of: "y"}}, Require: firstNodes(nodes * 2 / 3)}
			p.Require[0].Shards = selected
			assert.LessOrEqual(t, slices.Max(place(p, s)), 1024*3/2/nodes+5, nodes)
		}
	}
}

func TestAllocationKeepsTwoLimitsWhenItsStepsRunOut(t *testing.T) {
	tight := func(parity int) func(*pluginapi.Node) uint64 {
		return func(n *pluginapi.Node) uint64 {
			if number(n) < 80 && number(n)%2 == parity {
				return 5
			}
			return 1000
		}
	}
	p := Policy{Limit: []Limit{{Of: Shards, Most: tight(0)}, {Of: "x", Most: tight(1)}}}
	counts := place(p, holding(times(1000, 1), make([]int, 100)...))
	assert.Equal(t, 5, slices.Max(counts[:80]))
	assert.Equal(t, 30, slices.Max(counts[80:]))
}

// Random limits conflict in every way. The moves must end, and leave nothing that the goal could mend.
func TestConflictingLimitsSettle(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	for trial := range 3000 {
		s, p := even(2+r.IntN(4), 4+r.IntN(20)), Policy{Balance: byX.Balance, Prefer: firstNodes(r.IntN(4))}
		for shard := range s.Owners {
			s.Owners[shard], s.Load.Metric("x")[shard] = uint32(r.IntN(len(s.Nodes))), r.Uint32N(8)
		}
		for range 1 + r.IntN(maxLoads) {
			most, every := r.Perm(6+r.IntN(20)), 1+r.Uint32N(3)
			p.Limit = append(p.Limit, Limit{
				Of: []string{Shards, "x"}[r.IntN(2)], Shards: func(s uint32) bool { return s%every == 0 },
				Most: func(n *pluginapi.Node) uint64 { return uint64(most[number(n)]) },
			})
		}
		settle(t, p, s)
		require.Empty(t, goalOf(p, s).Violations, trial)
	}
}

func TestCallWithWorkLeftMakesAMove(t *testing.T) {
	lowest := func(s uint32) bool { return s < 3 }
	notFirst := func(n *pluginapi.Node) bool { return number(n) > 0 }
	for name, c := range map[string]struct {
		policy Policy
		counts []int
	}{
		"preference":     {Policy{Prefer: firstNodes(1)}, []int{9990, 5, 5}},
		"own preference": {Policy{Prefer: []Rule{{Shards: lowest, Nodes: notFirst}}}, nil},
		"own limit":      {Policy{Limit: []Limit{{Of: Shards, Shards: lowest, Most: Each(1)}}}, nil},
		"balance":        {Policy{}, []int{3400, 3300, 3300}},
	} {
		if c.counts == nil {
			c.counts = []int{3334, 3333, 3333}
		}
		s := holding(times(10_000, 1), c.counts...)
		for s.Seed = 0; s.Seed < 10_000; s.Seed += 500 {
			require.NotEmpty(t, movesOf(c.policy, s), "%s, seed %d", name, s.Seed)
		}
	}
}
