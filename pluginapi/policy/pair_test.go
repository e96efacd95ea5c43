package policy

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
)

func only(shard uint32) func(uint32) bool { return func(s uint32) bool { return s == shard } }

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
		Prefer: []Rule{{Shards: only(0), Nodes: is(2)}, {Shards: only(1), Nodes: is(0)}},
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
	m := newModel(Policy{Prefer: []Rule{{Shards: only(0), Nodes: nowhere}}}, 4, inTurn(3, 48))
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

func TestExchangesBalanceNodesNearALimit(t *testing.T) {
	r := rand.New(rand.NewPCG(21, 0))
	for _, fill := range []float64{0.7, 0.88, 0.93, 0.96} {
		in := randomInstance(r, 12, 160, fill, false)
		single, paired := in.model(), in.model()
		single.single = true
		require.True(t, single.settle(500) && paired.settle(500))
		assert.Less(t, in.busiest(paired.s.Owners)/in.anneal(r), 1.15, fill)
		assert.Less(t, in.busiest(paired.s.Owners), in.busiest(single.s.Owners), fill)
	}
}

func TestTheHostsLimitIsEnoughForExchanges(t *testing.T) {
	in := hotAndFull()
	m := in.model()
	m.policy.Limit, m.s.MaxShards, m.forgets = nil, 8, 0.2
	require.True(t, m.settle(200))
	assert.InDelta(t, 1, in.busiest(m.s.Owners), 1e-9)
	assert.NotContains(t, m.s.Owners, none)
}

func TestShardsThatMayNotStopExceedASoftLimitByOne(t *testing.T) {
	for _, hard := range []bool{false, true} {
		in := hotAndFull()
		m := in.model()
		m.s.Stoppable, m.slowest, m.policy.Limit[0].Hard = false, 3, hard
		m.watch = func(_ uint32, n int) { assert.LessOrEqual(t, m.s.Placement().Counts[n], 9) }
		require.True(t, m.settle(200))
		assert.Equal(t, slices.Repeat([]int{8}, 8), m.s.Placement().Counts)
		assert.Equal(t, hard, m.moves == 0)
		assert.Equal(t, hard, len(goalOf(m.policy, m.s).Unmet) == 1)
	}
}

func TestASmallGainDisruptsNothing(t *testing.T) {
	for _, stoppable := range []bool{true, false} {
		cpu := []uint32{600, 400, 500, 420} // 1100 and 820
		in := &instance{CPU: cpu, Mem: times(4, 1), cores: []uint64{1, 1}, most: []uint64{2, 2}, counted: true}
		for _, moves := range []int{2, 0} {
			m := in.model()
			m.s.Stoppable = stoppable
			require.True(t, m.settle(50))
			assert.Equal(t, moves, m.moves)
			cpu[3] = 520 // 1100 and 920
		}
	}
}

func TestAShardThatNeverMovesDoesNotBlockItsNode(t *testing.T) {
	in := hotAndFull()
	in.CPU[0] = 6000 // so it is always the first choice
	m := in.model()
	m.s.Stoppable, m.skips = false, func(move pluginapi.Move) bool { return move.Shard == 0 }
	m.settle(100)
	assert.Less(t, in.busiest(m.s.Owners), 1.2)
}

func TestAReleasedShardWaitsOnlySoLongForItsPartner(t *testing.T) {
	m := hotAndFull().model()
	m.slowest = 60
	require.True(t, m.settle(20_000))
	assert.LessOrEqual(t, 2000*m.longest, partnerTimeout+4000)
}

func TestNoiseCausesNoMoreLateMovesThanWithSingleMoves(t *testing.T) {
	late := map[bool]int{}
	for _, single := range []bool{true, false} {
		r := rand.New(rand.NewPCG(22, 0))
		for trial := range 18 {
			m := randomInstance(r, 12, 156, append(fills, 1)[2+trial%6], trial%6 == 5).model()
			m.single, m.slowest, m.noise = single, 3, 0.03
			for round := range 400 {
				m.moves *= int(bit(round != 200))
				m.step()
			}
			late[single] += m.moves
		}
	}
	assert.LessOrEqual(t, late[false], late[true])
}

func TestAnyMemoIsSafe(t *testing.T) {
	m := hotAndFull().model()
	m.step()
	valid, r := m.s.Memo, rand.New(rand.NewPCG(23, 0))
	require.NotEmpty(t, readMemo(m.s).reservations)
	for range 2000 {
		m.s.Memo = slices.Clone(valid)
		m.s.Memo[r.IntN(len(valid))] = "0123456789 \n-x"[r.IntN(14)]
		plan := newSearch(new(m.policy), m.s).plan(pluginapi.NoMoveLimits)
		for _, move := range plan.Moves {
			require.False(t, m.s.IsBusy(move.Shard) || m.s.OwnerOf(move.Shard) == move.Target)
		}
	}
}

func TestTheLargestMemoFits(t *testing.T) {
	s := &pluginapi.Snapshot{Nodes: []pluginapi.Node{{Name: string(make([]byte, 255))}}}
	m := memo{
		reservations: slices.Repeat([]reservation{{shard: 499_999, awaits: 499_999, since: 1e13}}, mostReservations),
		skipped:      slices.Repeat([]skip{{499_999, 1e13}}, mostSkips),
	}
	assert.Less(t, len(m.encode(s)), pluginapi.MaxMemo)
}
