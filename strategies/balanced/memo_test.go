package balanced_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/balanced"
)

// With ten shards of very different sizes on each of 100 nodes, one call cannot finish. The later ones must not take
// back what it has done.
func TestConstantLoadMovesNoShardTwice(t *testing.T) {
	for name, rates := range map[string]func(*rand.Rand) []float64{
		"even traffic":   func(*rand.Rand) []float64 { return slices.Repeat([]float64{20}, 1000) },
		"skewed traffic": func(r *rand.Rand) []float64 { return zipf(r, 1000, 100_000, 1.1, 20_000) },
		"heavy traffic":  func(r *rand.Rand) []float64 { return zipf(r, 1000, 100_000, 0.7, 500_000) },
	} {
		for seed := range uint64(3) {
			r := rand.New(rand.NewPCG(seed, 7))
			l := newLive(t, r, 100, 0, rates(r), logNormal(r, 1000, 1.3))
			for i := range l.size {
				l.size[i] *= 8
			}
			l.run(200)
			moved := 0
			for _, n := range l.movesOf {
				moved += min(n, 1)
			}
			bound := func(column []float64) float64 {
				total := 0.0
				for _, x := range column {
					total += x
				}
				return max(1, 100*slices.Max(column)/total)
			}
			traffic := slices.Max(shares(l.Snapshot, l.rate)) / bound(l.rate)
			bytes := slices.Max(shares(l.Snapshot, l.size)) / bound(l.size)
			t.Logf("%s: %d moves of %d shards, the last after %d s; traffic %.2f, bytes %.2f", name, l.moves, moved,
				l.lastMove, traffic, bytes)
			assert.Equal(t, moved, l.moves, "%s, seed %d", name, seed)
			assert.Less(t, max(traffic, bytes), 1.15, "%s, seed %d", name, seed)
		}
	}
}

// A shard is bound by its move only if the host has made it, and only until the cluster or the load changes.
func TestMovedShardsAreReleased(t *testing.T) {
	moved := func() (*pluginapi.Snapshot, []pluginapi.Move) {
		s := smooth(even(cluster(2, 24), 100, 64*mib))
		own(s, func(int) int { return 0 })
		moves := plan(t, s).Moves
		require.NotEmpty(t, moves)
		return s, moves
	}
	s, moves := moved()
	assert.Equal(t, moves, plan(t, s).Moves, "the host has skipped them")

	for name, change := range map[string]func(*pluginapi.Snapshot, []pluginapi.Move){
		"capacity": func(s *pluginapi.Snapshot, _ []pluginapi.Move) { s.Nodes[0].Weight *= 3 },
		"bytes": func(s *pluginapi.Snapshot, moves []pluginapi.Move) {
			for _, m := range moves {
				s.Load.Bytes[m.Shard] *= 8
			}
		},
		"traffic": func(s *pluginapi.Snapshot, moves []pluginapi.Move) {
			for _, m := range moves {
				s.Load.Rate[m.Shard] *= 3
			}
			smooth(s)
		},
	} {
		s, moves := moved()
		apply(s, moves)
		require.Empty(t, plan(t, s).Moves)
		change(s, moves)
		back := func(m pluginapi.Move) bool { return m.Target == 0 }
		assert.True(t, slices.ContainsFunc(plan(t, s).Moves, back), name)
	}
}

// bursts returns a cluster in which jobs start and end at random. Each loads its own shards for some ten seconds.
func bursts(t *testing.T, seed uint64, forget bool) *live {
	const shards, jobs, perJob = 120, 6, 8
	r := rand.New(rand.NewPCG(seed, 8))
	l := newLive(t, r, 4, 0, make([]float64, shards), slices.Repeat([]float64{64 * mib}, shards))
	own, running := r.Perm(shards), make([]bool, jobs)
	chance := rand.New(rand.NewPCG(seed, 9))
	l.forgets, l.each = forget, func() {
		for i := range l.rate {
			l.rate[i] = 15
		}
		for job := range running {
			if running[job] = running[job] != (chance.IntN(8) == 0); running[job] {
				for _, shard := range own[job*perJob : (job+1)*perJob] {
					l.rate[shard] += 70
				}
			}
		}
	}
	return l
}

// With its memo, the strategy copies far less in bursty traffic than without, for about the same balance.
func TestBurstsAreNotChased(t *testing.T) {
	var moves, peaks [2]float64
	for seed := range uint64(5) {
		for i, forget := range []bool{false, true} {
			l := bursts(t, seed, forget)
			for range 600 {
				l.run(2)
				peaks[i] += slices.Max(shares(l.Snapshot, l.fast)) / 3000
			}
			moves[i] += float64(l.moves) / 5
		}
	}
	t.Logf("with and without the memo: moves %.1f, imbalance %.3f", moves, peaks)
	assert.Less(t, moves[0], 12.0, "a tenth of the shards")
	assert.Less(t, moves[0], moves[1]/2)
	assert.Less(t, peaks[0], peaks[1]+0.015)
}

// What the memo has learned about bursts does not hide a lasting change, here to 175 % of a share.
func TestLastingChangeAmongBurstsIsFollowed(t *testing.T) {
	for seed := range uint64(5) {
		l := bursts(t, seed, false)
		l.run(600)
		owners, burst := slices.Clone(l.Owners), l.each
		l.each = func() {
			burst()
			for shard, owner := range owners {
				if owner == 0 {
					l.rate[shard] += 40
				}
			}
		}
		l.run(180)
		mean := make([]float64, len(l.Nodes))
		for range 300 {
			l.tick()
			for i, share := range shares(l.Snapshot, l.rate) {
				mean[i] += share / 300
			}
		}
		assert.Less(t, slices.Max(mean), 1.25, "seed %d", seed)
	}
}

// Load that keeps drifting is followed before it leaves the tolerance.
func TestDriftIsFollowed(t *testing.T) {
	var peaks [2]float64
	for i, forget := range []bool{false, true} {
		r, chance := rand.New(rand.NewPCG(1, 10)), rand.New(rand.NewPCG(1, 11))
		l := newLive(t, r, 5, 0, slices.Repeat([]float64{200}, 100), logNormal(r, 100, 0.5))
		l.forgets, l.each = forget, func() {
			for shard := range l.rate {
				l.rate[shard] *= math.Exp(0.015 * chance.NormFloat64())
			}
		}
		l.run(600)
		for range 600 {
			l.run(2)
			peaks[i] += slices.Max(shares(l.Snapshot, l.rate)) / 600
		}
	}
	assert.Less(t, peaks[0], peaks[1]-0.01)
}

// Any memo gives valid moves and a memo within the limit.
func FuzzMemo(f *testing.F) {
	f.Add(uint16(0), []byte{})
	f.Add(uint16(24), slices.Repeat([]byte{0x7f}, 4000))
	f.Add(uint16(48), slices.Repeat([]byte{0xff}, 4000))
	f.Add(uint16(3000), []byte{1})
	var s *pluginapi.Snapshot
	f.Fuzz(func(t *testing.T, at uint16, patch []byte) {
		if s == nil {
			l := bursts(t, 1, false)
			l.run(100)
			s = l.Snapshot
		}
		damaged := *s
		damaged.Memo = slices.Clone(s.Memo)
		copy(damaged.Memo[int(at)%len(s.Memo):], patch)
		for _, length := range []int{len(s.Memo), min(len(patch), len(s.Memo))} {
			in := damaged
			in.Memo = in.Memo[:length]
			plan(t, &in)
		}
	})
}

// A pause in rebalancing, as in a rolling upgrade, does not lose the memo.
func TestHoldKeepsTheMemo(t *testing.T) {
	s := smooth(even(cluster(2, 40), 100, mib))
	want := plan(t, s).Memo
	s.Nodes[0].Version = "2"
	got, err := balanced.Strategy{}.Rebalance(s)
	require.NoError(t, err)
	assert.NotEmpty(t, want)
	assert.Equal(t, want, got.Memo)
}
