package policy

import (
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
)

// cluster returns nodes of some weights. The first has all shards, whose metric "x" has some values.
func cluster(weights []uint64, values []uint32) *pluginapi.Snapshot {
	s := &pluginapi.Snapshot{Owners: make([]uint32, len(values)), MaxMoves: 1000}
	s.Load.Metrics = []pluginapi.ShardMetric{{Name: "x", Values: values}}
	for n, weight := range weights {
		s.Nodes = append(s.Nodes, pluginapi.Node{Name: strconv.Itoa(n), Weight: weight})
		s.Candidates = append(s.Candidates, n)
	}
	return s
}

// settle rebalances until nothing moves, and returns the load of each node.
func settle(t *testing.T, p Policy, s *pluginapi.Snapshot) []float64 {
	for round := 0; ; round++ {
		require.Less(t, round, 100, "the moves end")
		moves := newSearch(new(p), s).rebalance(pluginapi.NoMoveLimits)
		if len(moves) == 0 {
			break
		}
		for _, m := range moves {
			s.Owners[m.Shard] = uint32(m.Target)
		}
	}
	held := make([]float64, len(s.Nodes))
	for shard, owner := range s.Owners {
		held[owner] += float64(s.Load.Metric("x")[shard])
	}
	return held
}

var byX = Policy{Balance: []Load{{Of: "x"}}}

func TestHotShardFindsALargeNode(t *testing.T) {
	s := cluster([]uint64{50, 50, 50, 100}, append([]uint32{3000}, slices.Repeat([]uint32{100}, 20)...))
	settle(t, byX, s)
	assert.EqualValues(t, 3, s.Owners[0])
}

// optimum returns the least load per unit of weight that the busiest node can have, if that is below a bound.
func optimum(weights []uint64, values []uint32, held []float64, bound float64) float64 {
	if len(values) == 0 {
		return peak(weights, held)
	}
	for n := range held {
		held[n] += float64(values[0])
		if peak(weights, held) < bound {
			bound = optimum(weights, values[1:], held, bound)
		}
		held[n] -= float64(values[0])
	}
	return bound
}

func peak(weights []uint64, held []float64) (most float64) {
	for n, weight := range weights {
		most = max(most, held[n]/float64(weight))
	}
	return most
}

// docs/strategies/policies.md has these figures.
func TestBusiestNodeIsNearTheOptimum(t *testing.T) {
	const trials = 2000
	for _, kinds := range [][]uint64{{100}, {50, 100, 200}} {
		r, excess := rand.New(rand.NewPCG(1, 0)), 0.0
		for range trials {
			weights, values := make([]uint64, 2+r.IntN(3)), make([]uint32, 6+r.IntN(7))
			for n := range weights {
				weights[n] = kinds[r.IntN(len(kinds))]
			}
			for shard := range values {
				values[shard] = 1 + uint32(1000*r.ExpFloat64())
			}
			s := cluster(weights, values)
			for shard := range s.Owners {
				s.Owners[shard] = uint32(r.IntN(len(weights)))
			}
			reached := peak(weights, settle(t, byX, s))
			slices.Sort(values)
			slices.Reverse(values)
			excess += reached/optimum(weights, values, make([]float64, len(weights)), math.Inf(1)) - 1
		}
		t.Logf("weights %v: %.1f %% above the optimum", kinds, 100*excess/trials)
		assert.Less(t, excess/trials, 0.05, kinds)
	}
}

func TestRankOfTheTerms(t *testing.T) {
	is := func(names ...string) func(*pluginapi.Node) bool {
		return func(n *pluginapi.Node) bool { return slices.Contains(names, n.Name) }
	}
	limit, tiers := []Limit{{Of: Shards, Most: Each(5)}}, []Rule{{Nodes: is("1", "2")}, {Nodes: is("0", "2")}}
	for name, c := range map[string]struct {
		policy Policy
		want   []float64
	}{
		"nothing":               {Policy{}, []float64{4, 4, 4}},
		"prefer over balance":   {Policy{Prefer: []Rule{{Nodes: is("1", "2")}}}, []float64{0, 6, 6}},
		"tiers":                 {Policy{Prefer: tiers}, []float64{0, 0, 12}},
		"limit over prefer":     {Policy{Limit: limit, Prefer: []Rule{{Nodes: is("1", "2")}}}, []float64{2, 5, 5}},
		"require over limit":    {Policy{Limit: limit, Require: []Rule{{Nodes: is("2")}}}, []float64{0, 0, 12}},
		"nowhere to go":         {Policy{Require: []Rule{{Nodes: is()}}}, []float64{12, 0, 0}},
		"share":                 {Policy{Share: []Share{{50, is("1")}}}, []float64{3, 6, 3}},
		"no share":              {Policy{Share: []Share{{0, is("0")}}}, []float64{0, 6, 6}},
		"nothing for the other": {Policy{Share: []Share{{100, is("1")}}}, []float64{0, 12, 0}},
	} {
		s := cluster([]uint64{100, 100, 100}, slices.Repeat([]uint32{1}, 12))
		assert.Equal(t, c.want, settle(t, c.policy, s), name)
		assert.Empty(t, newState(new(c.policy), s).goal().Violations, name)
	}
}

func TestGoalReportsWhatTheSearchShouldMend(t *testing.T) {
	s := cluster([]uint64{100, 100}, []uint32{1, 1, 1})
	s.Owners[2] = pluginapi.NoOwner
	p := Policy{Require: []Rule{
		{Shards: func(i uint32) bool { return i == 0 }, Nodes: func(n *pluginapi.Node) bool { return n.Name == "1" }},
		{Shards: func(i uint32) bool { return i == 2 }, Nodes: func(*pluginapi.Node) bool { return false }},
	}}
	g := newState(new(p), s).goal()
	assert.Len(t, g.Violations, 1)
	assert.Equal(t, []uint32{0}, g.Fixed)
	assert.Equal(t, []uint32{2}, g.Unplaceable)
	assert.Equal(t, []int{pluginapi.NoTarget}, newSearch(new(p), s).allocate([]uint32{2}).Nodes)
}

func TestBudgetAndPrice(t *testing.T) {
	p := Policy{Budget: 6, Price: func(_ *pluginapi.Snapshot, shard uint32, _ int) uint64 { return uint64(10 - shard) }}
	var moved []uint32
	for _, m := range newSearch(&p, cluster([]uint64{100, 100}, make([]uint32, 10))).rebalance(pluginapi.NoMoveLimits) {
		moved = append(moved, m.Shard)
	}
	assert.Equal(t, []uint32{9, 8, 7}, moved)
}

func TestLimitsOfAPolicy(t *testing.T) {
	all := func(*pluginapi.Node) bool { return true }
	largest := func() Policy {
		return Policy{
			Require: slices.Repeat([]Rule{{Nodes: all}}, 14), Prefer: slices.Repeat([]Rule{{Nodes: all}}, 14),
			Balance: slices.Repeat([]Load{{Of: "x"}}, 4), Limit: slices.Repeat([]Limit{{Of: "x", Most: Each(99)}}, 4),
			Share: slices.Repeat([]Share{{25, all}}, 4), Tolerance: 50,
		}
	}
	p := largest()
	require.NoError(t, p.validate())
	p.Require[13].Nodes = func(n *pluginapi.Node) bool { return n.Name != "0" }
	p.Prefer[13].Nodes = func(n *pluginapi.Node) bool { return n.Name != "1" }
	assert.Equal(t, []float64{0, 0, 3}, settle(t, p, cluster([]uint64{1, 1, 1}, []uint32{1, 2})))
	for i, change := range []func(*Policy){
		func(p *Policy) { p.Require = append(p.Require, p.Require[0]) },
		func(p *Policy) { p.Prefer = append(p.Prefer, p.Prefer[0]) },
		func(p *Policy) { p.Balance = append(p.Balance, p.Balance[0]) },
		func(p *Policy) { p.Limit = append(p.Limit, p.Limit[0]) },
		func(p *Policy) { p.Share = append(p.Share, Share{0, all}) },
		func(p *Policy) { p.Share[0].Percent++ }, func(p *Policy) { p.Tolerance++ },
		func(p *Policy) { p.Balance[0].Of = "" }, func(p *Policy) { p.Limit[0].Most = nil },
		func(p *Policy) { p.Prefer[0].Nodes = nil }, func(p *Policy) { p.Share[0].Nodes = nil },
	} {
		p := largest()
		change(&p)
		assert.Error(t, p.validate(), i)
	}
}

type configured struct{ Strategy[configured] }

func (configured) Policy(c *Config) Policy {
	c.String("load", "", "it is read twice")
	return Policy{Balance: []Load{{Of: c.String("load", Bytes, ""), Capacity: Each(c.Uint("size", 1, ""))}}}
}

func TestConfig(t *testing.T) {
	d := configured{}.Describe()
	assert.True(t, d.IgnoresCapacity)
	assert.Len(t, d.Config, 4)
	for key, value := range map[string]any{"load": 1, "size": "x", "max_moves": -1} {
		config, err := pluginapi.NewConfig(map[string]any{key: value})
		require.NoError(t, err)
		assert.ErrorContains(t, configured{}.Configure(config), key)
	}
}

func TestANodeWithoutCapacityGetsNothing(t *testing.T) {
	first := func(n *pluginapi.Node) bool { return n.Name == "0" }
	ten := []Limit{{Of: Shards, Most: Each(10)}}
	for name, c := range map[string]struct {
		capacities []uint64
		policy     Policy
		want       []float64
	}{
		"others have some": {[]uint64{0, 4, 1, 1}, Policy{}, []float64{0, 16, 4, 4}},
		"none has any":     {[]uint64{0, 0, 0, 0}, Policy{}, []float64{6, 6, 6, 6}},
		"beside a share":   {[]uint64{1, 1, 0, 0}, Policy{Share: []Share{{25, first}}}, []float64{6, 18, 0, 0}},
		"in a share":       {[]uint64{0, 1, 1, 1}, Policy{Share: []Share{{25, first}}}, []float64{0, 8, 8, 8}},
		"others are full":  {[]uint64{0, 0, 1, 1}, Policy{Limit: ten}, []float64{2, 2, 10, 10}},
	} {
		s := cluster([]uint64{100, 100, 100, 100}, slices.Repeat([]uint32{1}, 24))
		capacity := func(n *pluginapi.Node) uint64 { return c.capacities[number(n)] }
		c.policy.Balance = []Load{{Of: Shards, Capacity: capacity}}
		if c.want[0] == 0 {
			assert.NotEmpty(t, goalOf(c.policy, s).Violations, name)
		}
		assert.Equal(t, c.want, settle(t, c.policy, s), name)
		assert.Empty(t, goalOf(c.policy, s).Violations, name)
	}
}

func TestANodeWithoutOneCapacityTakesShardsWithoutThatLoad(t *testing.T) {
	for _, gpus := range [][]uint64{{0, 1, 3}, {1, 1000, 3000}} {
		for _, busy := range []int{8, 0} {
			if busy == 0 && gpus[0] > 0 {
				continue // a load that no shard has stands for the number of shards
			}
			for _, counts := range [][]int{{8, 8, 8}, {24, 0, 0}, {0, 0, 24}, {0, 0, 0}} {
				s := holding(times(24, 100), counts...)
				gpu := pluginapi.ShardMetric{Name: "y", Values: append(times(busy, 100), times(24-busy, 0)...)}
				s.Load.Metrics = append(s.Load.Metrics, gpu)
				capacity := func(n *pluginapi.Node) uint64 { return gpus[number(n)] }
				p := Policy{Balance: []Load{{Of: "y", Capacity: capacity}, {Of: "x"}}}
				place(p, s)
				if gpus[0] == 0 && counts[0] > 0 {
					assert.Len(t, goalOf(p, s).Violations, busy)
				}
				assert.Equal(t, []float64{800, 800, 800}, settle(t, p, s), "%v %v %v", gpus, busy, counts)
				assert.NotContains(t, s.Owners[:busy], uint32(0))
				assert.Empty(t, goalOf(p, s).Violations)
			}
		}
	}
}

// A shard's figures can be low for a while after a move. It must not then go to a node that it would soon overload.
func TestAShardWithLittleOfALoadKeepsItsPadding(t *testing.T) {
	s := holding(times(24, 100), 0, 24)
	gpu := pluginapi.ShardMetric{Name: "y", Values: append(times(8, 1e6), times(16, 1)...)}
	s.Load.Metrics = append(s.Load.Metrics, gpu)
	capacity := func(n *pluginapi.Node) uint64 { return 1 + 4000*uint64(number(n)) }
	assert.Less(t, settle(t, Policy{Balance: []Load{{Of: "y", Capacity: capacity}, {Of: "x"}}}, s)[0], 1000.0)
}

func TestNodesWithoutCapacityDoNotMakeALoadQuiet(t *testing.T) {
	s := holding(times(8, 1), 4, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)
	s.Load.RateSlow = append(times(4, 60_000), times(4, 1000)...)
	p := Policy{Balance: []Load{{Of: Traffic, Capacity: func(n *pluginapi.Node) uint64 {
		return uint64(max(2-number(n), 0)+1) / 2
	}}}}
	settle(t, p, s)
	assert.ElementsMatch(t, []uint32{0, 0, 1, 1}, s.Owners[:4])
}

func TestAShardWithoutAnyFigureAvoidsANodeWithoutCapacity(t *testing.T) {
	s := holding(times(8, pluginapi.UnknownLoad), 0, 4)
	capacity := func(n *pluginapi.Node) uint64 { return uint64(number(n)) }
	p := Policy{Balance: []Load{{Of: "x", Capacity: capacity}, {Of: Shards}}}
	assert.Equal(t, []int{0, 8}, place(p, s))
}
