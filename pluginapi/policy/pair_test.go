package policy

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
)

func hotAndFull() *instance {
	in := &instance{Fill: 1, CPU: times(64, 100), Mem: times(64, 1), counted: true}
	in.cores, in.most = slices.Repeat([]uint64{1}, 8), slices.Repeat([]uint64{8}, 8)
	for s := range 32 {
		if s%8 < 2 {
			in.CPU[s] = 5000
		}
	}
	return in
}

func TestFullWorkersExchangeWithinTheirLimit(t *testing.T) {
	for _, maxShards := range []uint64{0, 8} {
		in := hotAndFull()
		m := in.model()
		assert.Len(t, goalOf(m.policy, m.s).Unmet, 1)
		m.s.MaxShards, m.slowest = maxShards, 4
		m.watch = func(_ uint32, n int) { assert.LessOrEqual(t, in.fills(m.s.Owners)[n], 1.0) }
		require.True(t, m.settle(200))
		assert.InDelta(t, 1, in.busiest(m.s.Owners), 1e-9)
		assert.Equal(t, 12, m.moves)
		assert.Empty(t, goalOf(m.policy, m.s).Unmet)
	}
}

func TestAChainMakesRoomInOverlappingPools(t *testing.T) {
	p := Policy{Limit: []Limit{{Of: Shards, Most: Each(4)}}, Require: []Rule{
		{Shards: func(s uint32) bool { return s%2 == 0 }, Nodes: func(n *pluginapi.Node) bool { return number(n) < 2 }},
		{Shards: func(s uint32) bool { return s%2 == 1 }, Nodes: func(n *pluginapi.Node) bool { return number(n) > 0 }},
	}}
	for _, maxShards := range []uint64{0, 4} {
		m := newModel(p, 3, []uint32{0, 1, 0, 1, 0, 2, 0, 1, 1, 2, none, 2})
		m.s.MaxShards, m.slowest = maxShards, 2
		require.True(t, m.settle(50))
		assert.Equal(t, []int{4, 4, 4}, m.s.Placement().Counts)
		assert.LessOrEqual(t, m.moves, 2)
	}
}

func TestAPreferenceGetsTheLastPlace(t *testing.T) {
	is := func(k int) func(*pluginapi.Node) bool { return func(n *pluginapi.Node) bool { return number(n) == k } }
	p := Policy{
		Limit:  []Limit{{Of: Shards, Most: func(n *pluginapi.Node) uint64 { return []uint64{50, 50, 1}[number(n)] }}},
		Prefer: []Rule{{Shards: func(s uint32) bool { return s == 0 }, Nodes: is(2)}, {Shards: func(s uint32) bool { return s == 1 }, Nodes: is(0)}},
	}
	for seed := range uint64(40) {
		m := newModel(p, 3, inTurn(2, 100))
		if seed%2 == 1 {
			m.s.Owners[2] = 2 // another shard has taken it
		}
		m.r, m.slowest = rand.New(rand.NewPCG(seed, 0)), 10*int(1-seed%2)
		m.watch = func(_ uint32, n int) {
			running := slices.DeleteFunc(slices.Clone(m.s.Owners), func(o uint32) bool { return int(o) != n })
			assert.LessOrEqual(t, len(running), []int{50, 50, 1}[n])
		}
		require.True(t, m.settle(100))
		assert.Equal(t, []uint32{2, 0}, m.s.Owners[:2])
	}
}

func TestAPreferenceThatNoNodeMeetsCostsNoMove(t *testing.T) {
	m := newModel(Policy{Prefer: []Rule{{Shards: func(s uint32) bool { return s == 0 }, Nodes: nowhere}}}, 4, inTurn(3, 48))
	require.True(t, m.settle(50))
	assert.Equal(t, 12, m.moves)
}

// The terms conflict in every way, stops are slow, and the host skips moves.
func TestExchangesSettle(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 7))
	for trial := range 3000 {
		nodes, shards := 2+r.IntN(5), 4+r.IntN(24)
		owners, x, y := make([]uint32, shards), make([]uint32, shards), make([]uint32, shards)
		for shard := range owners {
			owners[shard], x[shard], y[shard] = uint32(r.IntN(nodes)), r.Uint32N(8), r.Uint32N(100)
		}
		weights := r.Perm(8)
		capacity := func(n *pluginapi.Node) uint64 { return uint64(1 + weights[number(n)]/2) }
		p := Policy{Balance: []Load{{Of: "y", Capacity: capacity}, {Of: "x"}}[:1+r.IntN(2)]}
		rule := func() Rule {
			k, every := r.IntN(nodes), 1+r.Uint32N(4)
			others := func(n *pluginapi.Node) bool { return number(n) != k }
			return Rule{Shards: func(s uint32) bool { return s%every == 0 }, Nodes: others}
		}
		p.Prefer, p.Require = append(firstNodes(r.IntN(4)), rule(), rule())[r.IntN(4):], []Rule{rule()}[r.IntN(2):]
		for range 1 + r.IntN(3) {
			most, every := r.Perm(6+r.IntN(20)), 1+r.Uint32N(3)
			p.Limit = append(p.Limit, Limit{
				Of: []string{Shards, "x"}[r.IntN(2)], Shards: func(s uint32) bool { return s%every == 0 },
				Most: func(n *pluginapi.Node) uint64 { return uint64(most[number(n)]) },
			})
		}
		m := newModel(p, nodes, owners, pluginapi.ShardMetric{Name: "x", Values: x},
			pluginapi.ShardMetric{Name: "y", Values: y})
		m.slowest, m.skips = trial%3, func(pluginapi.Move) bool { return trial%2 == 1 && r.IntN(4) == 0 }
		require.True(t, m.settle(300), trial)
		require.Empty(t, goalOf(p, m.s).Violations, trial)
	}
}
