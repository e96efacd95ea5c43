package balanced_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/balanced"
)

// steady returns five nodes in closed loop that have been balanced for two minutes.
func steady(t *testing.T, seed uint64, total float64) *live {
	l := newLive(t, rand.New(rand.NewPCG(seed, 6)), 5, 1, slices.Repeat([]float64{total / 100}, 100),
		slices.Repeat([]float64{64 * mib}, 100))
	l.run(120)
	l.moves = 0
	return l
}

func TestShortBurstsMoveNothing(t *testing.T) {
	for _, total := range []float64{1000, 20_000} {
		for _, burst := range []struct {
			seconds int
			shares  float64
		}{{1, 1}, {2, 0.5}, {5, 1}, {2, 5}, {3, 10}} {
			for seed := range uint64(3) {
				l := steady(t, seed, total)
				for shard := range 3 {
					l.rate[shard] += burst.shares * total / 5
					l.run(burst.seconds)
					l.rate[shard] = total / 100
					l.run(61)
				}
				assert.Zero(t, l.moves, "%v messages a second, %+v", total, burst)
			}
		}
	}
}

// The slow average alone would have seen two fifths of the change by then.
func TestLastingChangeIsFollowedAtOnce(t *testing.T) {
	l := steady(t, 1, 2000)
	for shard := 0; shard < 25; shard += 5 {
		l.rate[shard] += 80
	}
	l.run(30)
	assert.Less(t, l.deviation(), 0.15)
}

func TestPauseMovesNothing(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	l := newLive(t, r, 5, 0, zipf(r, 100, 100, 0.8, 2000), make([]float64, 100))
	l.run(120)
	rate, before := l.rate, l.moves
	l.rate = make([]float64, 100)
	l.run(30)
	l.rate = rate
	l.run(120)
	assert.Equal(t, before, l.moves)
}

// A type too large to compare shard by shard takes the fast average from its nodes.
func TestLargeTypeIgnoresABurstThatIsOver(t *testing.T) {
	s := smooth(even(cluster(4, 20_000), 1, 0))
	for i := 0; i < len(s.Owners); i += 4 {
		s.Load.RateSlow[i] = 1400
	}
	for i := range s.Nodes {
		s.Nodes[i].Load.RateFast, s.Nodes[i].Load.RateSlow = pluginapi.Known(5e6), pluginapi.Known(5e6)
	}
	s.Nodes[0].Load.RateSlow.Value = 7e6
	assert.Equal(t, pluginapi.Plan{Reason: "waiting to see whether a change in traffic lasts"}, plan(t, s))
	s.Nodes[0].Load.RateFast.Value = 7e6
	assert.NotEmpty(t, plan(t, s).Moves)
}

func TestRecentlyMovedShardsStay(t *testing.T) {
	s := smooth(even(cluster(3, 90), 1000, 100*mib))
	join(s)
	for i := range 60 {
		s.Load.Age[i] = 60
	}
	moves := plan(t, s).Moves
	require.Greater(t, len(moves), 20)
	assert.False(t, slices.ContainsFunc(moves, func(m pluginapi.Move) bool { return m.Shard < 60 }))
	clear(s.Load.Age)
	assert.Len(t, plan(t, s).Moves, len(moves), "they move if no other will do")
}

func TestEitherStandbyIsFree(t *testing.T) {
	s := smooth(even(cluster(3, 90), 1000, 100*mib))
	join(s)
	s.Standby2 = slices.Repeat([]uint32{pluginapi.NoOwner}, 90)
	for i, owner := range s.Owners {
		if s.Standby = append(s.Standby, (owner+1)%3); i >= 60 {
			s.Standby2[i] = 3
		}
	}
	p := plan(t, s)
	require.Greater(t, len(p.Moves), 20)
	for _, m := range p.Moves {
		assert.Contains(t, m.Reason, "the standby takes over")
	}
	assert.Nil(t, p.Standbys, "the host places them")

	s.Nodes[0].State, s.Candidates = pluginapi.StateDraining, s.Candidates[1:]
	homes, err := balanced.Strategy{}.Allocate(s, []uint32{60})
	require.NoError(t, err)
	assert.Equal(t, []int{3}, homes.Nodes, "the less loaded of the two")
}

func TestWorkCountsOnlyIfConfiguredOrFarAboveTheTypical(t *testing.T) {
	s := smooth(even(cluster(4, 120), 1, 0))
	for i := range s.Owners {
		if s.Load.Work[i] = 10_000; i%4 == 0 {
			s.Load.Work[i] = 30_000
		}
	}
	assert.Empty(t, plan(t, s).Moves)
	configure(t, s, map[string]any{"weigh_work": true})
	moves, _ := settle(t, s)
	require.NotEmpty(t, moves)
	assert.Equal(t, "n000 has 200% of its share of handler time", moves[0].Reason)
	assert.InDeltaSlice(t, []float64{1, 1, 1, 1}, shares(s, s.Load.Work), 0.15)

	s = smooth(even(cluster(3, 90), 10, 0))
	for i := 0; i < 54; i += 3 {
		s.Load.Work[i] = 500_000
	}
	moves, _ = settle(t, s)
	require.NotEmpty(t, moves)
	assert.InDeltaSlice(t, []float64{1, 1, 1}, shares(s, s.Load.Work), 0.25)
}

// tell gives a type the load of another.
func tell(s, other *pluginapi.Snapshot) {
	for i := range s.Nodes {
		s.Nodes[i].Load.OtherRate, s.Nodes[i].Load.OtherBytes = pluginapi.Known(0), pluginapi.Known(0)
	}
	for shard, owner := range other.Owners {
		s.Nodes[owner].Load.OtherRate.Value += uint64(other.Load.RateSlow[shard])
		s.Nodes[owner].Load.OtherBytes.Value += other.Load.Bytes[shard]
	}
}

func TestYieldsToAnotherType(t *testing.T) {
	s, other := smooth(even(cluster(5, 500), 100, 0)), smooth(even(cluster(5, 500), 100, 0))
	own(other, func(i int) int { return max(i%6-1, 0) })
	tell(s, other)
	settle(t, s)
	assert.InDelta(t, 0.75, shares(s, s.Load.Rate)[0], 0.05)
}

// Both types decide at the same moment, and each sees where the other was.
func TestTypesDoNotChaseEachOther(t *testing.T) {
	for name, change := range map[string]func(*pluginapi.Snapshot){
		"join":     join,
		"hot node": func(s *pluginapi.Snapshot) { own(s, func(i int) int { return max(i%5-1, 0) }) },
	} {
		var types [2]*pluginapi.Snapshot
		for i := range types {
			types[i] = smooth(even(cluster(4, 400), 100, 10*mib))
			change(types[i])
		}
		var moves []int
		for range 5 {
			tell(types[0], types[1])
			tell(types[1], types[0])
			moves = append(moves, 0)
			for _, s := range types {
				p := plan(t, s)
				apply(s, p.Moves)
				moves[len(moves)-1] += len(p.Moves)
			}
		}
		assert.Less(t, moves[1], moves[0]/3, name)
		assert.Equal(t, []int{0, 0, 0}, moves[2:], name)
	}
}
