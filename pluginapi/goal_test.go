package pluginapi

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func goalInput() *Snapshot {
	return &Snapshot{Nodes: []Node{{Name: "a"}, {Name: "b"}}, Candidates: []int{0, 1}, Owners: []uint32{0, 0, 1}}
}

var fullGoal = Goal{
	Measure: MeasureBytes, Costs: []uint64{1, 0, 1 << 63}, Shares: []uint64{0, 7}, Above: 50, Below: 100, Hashed: true,
	OwnStandbys: true, Fixed: []uint32{2}, Violations: []string{"é"}, Metric: "sent", Unmet: []string{"full"},
	Loads:   []GoalLoad{{Measure: MeasureBytes}, {Metric: "sent", Capacities: []uint64{1, 2}}},
	Metrics: []string{"players"}, Groups: []uint64{0, 9}, Tolerance: 6, Unplaceable: []uint32{1}, MovesPercent: 100,
}

type withGoal struct{ OneByOne }

func (withGoal) Goal(*Snapshot) (Goal, error) { return fullGoal, nil }

func TestGoalReachesTheHost(t *testing.T) {
	input := AppendInput(nil, OpRebalance, goalInput(), nil)
	got, err := DecodeGoal(stateGoal(withGoal{}, input), goalInput())
	require.NoError(t, err)
	require.Equal(t, &fullGoal, got)
	got, err = DecodeGoal(stateGoal(OneByOne{}, input), goalInput())
	require.NoError(t, err)
	require.Nil(t, got)
}

func TestInvalidGoalsNameTheirKey(t *testing.T) {
	for key, g := range map[string]Goal{
		"measure": {Measure: "cpu"}, "costs": {Costs: []uint64{1}}, "shares": {Shares: []uint64{1, 2, 3}},
		"fixed": {Fixed: []uint32{3}}, "unplaceable": {Unplaceable: []uint32{3}}, "groups": {Groups: []uint64{1}},
		"loads[0]": {Loads: []GoalLoad{{}}}, "capacities": {Loads: []GoalLoad{{Metric: "a", Capacities: []uint64{1}}}},
		"loads[4]":    {Loads: slices.Repeat([]GoalLoad{{Metric: "a"}}, 5)},
		"metrics[16]": {Metrics: make([]string, 17)}, "moves_percent": {MovesPercent: 99},
	} {
		_, err := DecodeGoal(AppendGoal(nil, &g), goalInput())
		var invalid *DecodeError
		require.ErrorAs(t, err, &invalid)
		require.Contains(t, invalid.Path, key)
	}
}

func TestMisplacedSkipsPinnedShards(t *testing.T) {
	s, g := goalInput(), Goal{}
	s.Pinned = []Pin{{Shard: 0}}
	g.Misplaced(s.Placement(), 0, "wrong zone")
	g.Misplaced(s.Placement(), 1, "wrong zone")
	require.Equal(t, []string{"shard 1: wrong zone"}, g.Violations)
}

func FuzzDecodeGoal(f *testing.F) {
	f.Add(AppendGoal(nil, &fullGoal))
	f.Fuzz(func(t *testing.T, data []byte) {
		g, err := DecodeGoal(data, goalInput())
		if err != nil {
			return
		}
		again, err := DecodeGoal(AppendGoal(nil, g), goalInput())
		require.NoError(t, err)
		require.Equal(t, g, again)
	})
}

// Shares must be within one shard of what placing the shards one by one gives, with offsets, caps and pins.
func TestSharesMatchGreedyPlacement(t *testing.T) {
	for seed := range uint64(500) {
		r := rand.New(rand.NewPCG(seed, 0))
		n := 1 + r.IntN(9)
		s := &Snapshot{Nodes: make([]Node, n), Owners: make([]uint32, r.IntN(200)), Candidates: r.Perm(n)}
		slices.Sort(s.Candidates)
		kinds, counts := r.Perm(12), make([]int, n)
		load := func(node, shards int) uint64 {
			load := uint64(shards * (1 + kinds[node]%3))
			if kinds[node] == 0 || kinds[node] > 8 && shards > 5 {
				load += 1 << 60
			}
			return load
		}
		counts[0] = r.IntN(len(s.Owners)+1) * r.IntN(2)
		for shard := range uint32(counts[0]) {
			s.Pinned = append(s.Pinned, Pin{Shard: shard})
		}
		for range len(s.Owners) - counts[0] {
			best := 0
			for c := range n {
				if load(c, counts[c]+1) < load(best, counts[best]+1) {
					best = c
				}
			}
			counts[best]++
		}
		for c, share := range s.Shares(load) {
			require.InDelta(t, counts[c]*shareUnit, share, shareUnit-1, "seed %d, node %d", seed, c)
		}
		require.Len(t, s.Shares(func(int, int) uint64 { return r.Uint64N(9) }), n, "it ends for any function")
	}
}

func TestSharesOfALargeClusterTakeFewCalls(t *testing.T) {
	s, calls := &Snapshot{Nodes: make([]Node, 4096), Owners: make([]uint32, 100_000)}, 0
	for c := range s.Nodes {
		s.Candidates = append(s.Candidates, c)
	}
	s.Shares(func(node, shards int) uint64 {
		calls++
		return uint64(shards * 1_000_000 / (50 + node*7%300))
	})
	require.Less(t, calls, 100*len(s.Nodes))
}
