package balanced_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/simulator/answers"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/balanced"
)

const seeds = 100

// loaded draws a cluster with skewed load, at least 30 shards for each node, and sometimes capacities or standbys.
func loaded(r *rand.Rand) *pluginapi.Snapshot {
	nodes := 2 + r.IntN(11)
	s := skew(r, cluster(nodes, nodes*(30+r.IntN(50))))
	if r.IntN(2) == 0 {
		for i := range s.Nodes {
			s.Nodes[i].Weight = 100 << r.IntN(2)
		}
	}
	if r.IntN(2) == 0 {
		for _, owner := range s.Owners {
			s.Standby = append(s.Standby, (owner+1+r.Uint32N(uint32(nodes-1)))%uint32(nodes))
		}
	}
	if r.IntN(2) == 0 {
		join(s)
	}
	s.MaxMoves = []uint64{3, 32, 1024}[r.IntN(3)]
	return s
}

// Under steady load every node ends within 15 % of both shares, and hardly any shard returns to a node that it
// has left. With many shards a node, a later call can prefer another shard than an earlier one did.
func TestSteadyLoadConverges(t *testing.T) {
	all, back := 0, 0
	for seed := range uint64(seeds) {
		s := loaded(rand.New(rand.NewPCG(seed, 1)))
		least := 0.8 // without smoothed rates, underload counts less
		if seed%2 == 0 {
			s, least = smooth(s), 0.85
		}
		moves, undone := settle(t, s)
		all, back = all+len(moves), back+undone
		for _, share := range append(shares(s, s.Load.Rate), shares(s, s.Load.Bytes)...) {
			assert.True(t, share >= least && share <= 1.15, "seed %d: %v", seed, share)
		}
	}
	assert.LessOrEqual(t, back, all/500, "of %d moves", all)
}

// Message counts vary by chance. Once the load is balanced that moves next to nothing, at any rate.
func TestNoiseMovesLittle(t *testing.T) {
	for _, total := range []float64{20, 200, 1000, 3000, 10_000, 100_000} {
		late := 0
		for seed := range uint64(10) {
			r := rand.New(rand.NewPCG(seed, 2))
			s := skew(r, cluster(5, 100))
			means, sum := make([]float64, 100), 0.0
			for i, rate := range s.Load.Rate {
				means[i], sum = float64(rate), sum+float64(rate)
			}
			for round := range 200 {
				for i, mean := range means {
					mean *= total / sum
					s.Load.Rate[i] = uint32(max(mean+math.Sqrt(mean)*r.NormFloat64(), 0))
				}
				moves := plan(t, s).Moves
				if apply(s, moves); round >= 50 {
					late += len(moves)
				}
			}
		}
		assert.LessOrEqual(t, late, 15, "moves in 1,500 rebalances at %v messages a second", total)
	}
}

// Whatever the input holds, the moves are valid and come to an end, and every shard gets a valid home.
func TestAnyInput(t *testing.T) {
	for seed := range uint64(4 * seeds) {
		r := rand.New(rand.NewPCG(seed, 3))
		s, homeless := answers.Random(r)
		answers.AddState(r, s)
		for i := range s.Owners {
			s.Load.Rate = append(s.Load.Rate, r.Uint32()>>(4+r.IntN(28)))
			switch r.IntN(200) {
			case 0:
				s.Load.Rate[i], s.Load.Bytes[i] = pluginapi.UnknownLoad, pluginapi.UnknownBytes
			case 1:
				s.Load.Rate[i] = pluginapi.UnknownLoad - 1
			case 2:
				s.Load.Bytes[i] = pluginapi.UnknownBytes - 1
			}
		}
		for i := range s.Nodes {
			if s.Nodes[i].Load.Rate = pluginapi.Known(1); r.IntN(8) == 0 {
				s.Nodes[i].Load.Disk = pluginapi.Known(990)
			}
		}
		if seed%2 == 0 {
			smooth(s)
			for i := range s.Owners {
				s.Load.RateFast[i], s.Load.Age[i] = s.Load.RateSlow[r.IntN(len(s.Owners))], r.Uint32()>>r.IntN(32)
			}
			for i := range s.Nodes {
				l := &s.Nodes[i].Load
				l.OtherRate = pluginapi.Known(r.Uint64() >> r.IntN(64))
				l.OtherBytes = pluginapi.Known(r.Uint64() >> r.IntN(64))
			}
			configure(t, s, map[string]any{"weigh_work": seed%4 == 0})
		}
		homes, err := balanced.Strategy{}.Allocate(s, homeless)
		require.NoError(t, err)
		require.Len(t, homes.Nodes, len(homeless))
		require.False(t, len(s.Candidates) > 0 && slices.ContainsFunc(homes.Nodes,
			func(n int) bool { return !s.IsCandidate(n) }), "seed %d", seed)
		moves, _ := settle(t, s)
		require.False(t, slices.ContainsFunc(moves,
			func(m pluginapi.Move) bool { return s.Nodes[m.Target].Load.Disk.Known }), "seed %d: to a full disk", seed)
	}
}

// A shard of about one share keeps its node above the goal for traffic, and below that for bytes. There the penalty is
// steep, and noise must not be taken for a gain.
func TestNoiseMovesLittleBesideALargeShard(t *testing.T) {
	late := 0
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 4))
		s := even(cluster(6, 240), 0, 64*mib)
		means, skew := make([]float64, 240), 0.95+0.01*float64(seed)
		for rank, shard := range r.Perm(240) {
			means[shard] = 3400 * math.Pow(float64(rank+1), -skew)
		}
		for round := range 100 {
			for i, mean := range means {
				s.Load.Rate[i] = uint32(max(mean+math.Sqrt(mean)*r.NormFloat64(), 0))
			}
			moves := plan(t, s).Moves
			if apply(s, moves); round >= 20 {
				late += len(moves)
			}
		}
	}
	assert.LessOrEqual(t, late, 80, "moves in 1,600 rebalances")
}
