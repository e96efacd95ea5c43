package balanced_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
)

// serve sets the load that waiting callers put on nodes with these speeds, in messages a second. They choose shards at
// random, so the slowest node for its shards sets the pace. It returns the throughput.
func serve(s *pluginapi.Snapshot, speeds ...float64) float64 {
	counts, perShard := s.Placement().Counts, slices.Max(speeds)
	for i, speed := range speeds {
		perShard = min(perShard, 0.98*speed/float64(counts[i]))
	}
	smooth(even(s, uint32(perShard), 0))
	for i, speed := range speeds {
		l, rate := &s.Nodes[i].Load, perShard*float64(counts[i])
		use, service := rate/speed, 1e6/speed
		l.Busy, l.Handled = pluginapi.Known(uint64(1e6*use)), pluginapi.Known(uint64(1000*rate))
		l.ServiceTime, l.Delay = pluginapi.Known(uint64(service)), pluginapi.Known(uint64(service*use/(1-use)))
	}
	return perShard * float64(len(s.Owners))
}

func TestSlowNodeIsRelieved(t *testing.T) {
	s := cluster(3, 90)
	serve(s, 4000, 4000, 1000)
	assert.Contains(t, plan(t, s).Reason, "n002 is saturated")
	s.Load.Age[0] = 3
	assert.Empty(t, plan(t, s).Moves, "the figures have not followed the last move yet")
	for range 3 {
		serve(s, 4000, 4000, 1000)
		apply(s, plan(t, s).Moves)
	}
	assert.Greater(t, serve(s, 4000, 4000, 1000), 0.9*0.98*9000)
	assert.Empty(t, plan(t, s).Moves)

	serve(s, 4000, 4000, 4000)
	settle(t, s)
	assert.InDelta(t, 30, s.Placement().Counts[2], 3, "it has recovered")
}

func TestFailingNodeGetsNoShards(t *testing.T) {
	s := cluster(3, 90)
	own(s, func(i int) int { return i % 5 / 2 })
	serve(s, 4000, 4000, 4000)
	require.NotEmpty(t, plan(t, s).Moves)
	s.Nodes[2].Load.Failures = pluginapi.Known(400)
	p := plan(t, s)
	assert.Empty(t, p.Moves)
	assert.Contains(t, p.Reason, "n002 gets no shards: 40% of its messages fail")
}

func TestHotShardLeavesOtherTypes(t *testing.T) {
	s := even(cluster(3, 30), 10, 0)
	s.Load.Rate[0] = 600
	smooth(s)
	s.Nodes[0].Load.OtherRate = pluginapi.Known(1_200_000)
	moved := 0
	for s.Seed = range uint64(30) {
		if moves := plan(t, s).Moves; len(moves) > 0 {
			assert.EqualValues(t, 0, moves[0].Shard)
			moved++
		}
	}
	assert.InDelta(t, 10, moved, 5, "the types take turns")
}

func TestLargeCopiesWaitUntilAChangeHasLasted(t *testing.T) {
	for standbys, moves := range []bool{false, true} {
		l := steady(t, 1, 2000)
		if l.size = slices.Repeat([]float64{8192 * mib}, 100); standbys == 0 {
			l.Standby = nil
		}
		for shard := 0; shard < 25; shard += 5 {
			l.rate[shard] += 80
		}
		l.run(30)
		assert.Equal(t, moves, l.moves > 0, "%d standbys", standbys)
	}
}

// Six shards of one node get a fifth of the others' messages, which take a hundred times as long.
func TestRareExpensiveHandlerIsWeighedByDefault(t *testing.T) {
	s := even(cluster(3, 30), 50, 0)
	own(s, func(i int) int { return i / 10 })
	for shard := range 6 {
		s.Load.Rate[shard] = 10
	}
	smooth(s)
	s.Load.Work = slices.Concat(slices.Repeat([]uint32{10 * 10_000}, 6), slices.Repeat([]uint32{50 * 100}, 24))
	for i, busy := range []uint64{420_000, 50_000, 50_000} { // too little for relief
		l, rate := &s.Nodes[i].Load, []uint64{260, 500, 500}[i]
		l.Busy, l.Handled, l.ServiceTime = pluginapi.Known(busy), pluginapi.Known(1000*rate), pluginapi.Known(busy/rate)
	}
	moves := plan(t, s).Moves
	require.NotEmpty(t, moves)
	assert.Contains(t, moves[0].Reason, "weighted by handler time")
	for i := range s.Nodes {
		s.Nodes[i].Load.Busy = pluginapi.Figure{} // it would follow the moves
	}
	settle(t, s)
	assert.ElementsMatch(t, []uint32{0, 0, 1, 1, 2, 2}, s.Owners[:6])
}

func TestReliefEndsWellBelowItsThreshold(t *testing.T) {
	s := cluster(3, 90)
	own(s, func(i int) int { return max(i%2, 2*(i/79)) }) // the slow node has 11 shards, and a share of 10
	serve(s, 4000, 4000, 1000)
	assert.Empty(t, plan(t, s).Moves)
	s.Load.Age[0] = 15
	assert.Contains(t, plan(t, s).Reason, "n002 is saturated")
	for i := range 2 {
		s.Nodes[i].Load.Busy = pluginapi.Known(980_000) // as when calls have an overhead
	}
	assert.Len(t, plan(t, s).Moves, 2, "its queue is the longest by far")
}

// The slow node has few messages, whose handler time makes it look loaded, and less than its share of bytes.
func TestSlowNodeThatLooksLoadedGetsNoShards(t *testing.T) {
	s := even(cluster(3, 18), 2, 64*mib)
	own(s, func(i int) int { return max(i%2, 2*(i/16)) })
	smooth(s)
	s.Load.Work = slices.Concat(slices.Repeat([]uint32{2 * 20_000}, 16), slices.Repeat([]uint32{2 * 200_000}, 2))
	for i, busy := range []uint64{320_000, 320_000, 440_000} {
		l, rate := &s.Nodes[i].Load, []uint64{16, 16, 4}[i]
		l.Busy, l.Handled, l.ServiceTime = pluginapi.Known(busy), pluginapi.Known(1000*rate), pluginapi.Known(busy/rate)
	}
	assert.Empty(t, plan(t, s).Moves)
}
