package balanced_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/balanced"
)

func TestScenarios(t *testing.T) {
	harness.Scenarios(t, harness.Native(t, "balanced", balanced.Strategy{}), "scenarios/*.toml")
}

func TestConfigure(t *testing.T) {
	for key, values := range map[string][]any{
		"tolerance": {0, 0.001, 1.5, math.NaN(), "0.1"}, "min_rate": {-1, 0.5}, "min_bytes": {"4MiB"},
		"min_disk_free": {true}, "weigh_work": {1}, "max_moves": {-1}, "max_moves_share": {2},
	} {
		for _, value := range values {
			s := cluster(2, 4)
			configure(t, s, map[string]any{key: value})
			assert.ErrorContains(t, balanced.Strategy{}.Configure(s.Config), "config."+key+": want", value)
		}
	}
	defaults := map[string]any{}
	for _, key := range (balanced.Strategy{}).Describe().Config {
		if key.Default != nil {
			defaults[key.Key] = key.Default
		}
	}
	s := skew(rand.New(rand.NewPCG(1, 0)), cluster(5, 100))
	want := plan(t, s)
	configure(t, s, defaults)
	assert.Equal(t, want, plan(t, s), "the described defaults are those in use")
}

// Nothing moves inside the tolerance. Outside of it, a node is brought well within.
func TestHysteresis(t *testing.T) {
	s := even(cluster(4, 400), 1000, 0)
	heat := func(rate uint32) {
		for i := 0; i < len(s.Owners); i += 4 {
			s.Load.Rate[i] = rate
		}
	}
	heat(1120)
	require.InDelta(t, 1.09, shares(s, s.Load.Rate)[0], 0.005)
	assert.Empty(t, plan(t, s).Moves)

	heat(1160)
	p := plan(t, s)
	assert.Equal(t, "n000 has 112% of its share of traffic", p.Reason)
	assert.Equal(t, p.Reason, p.Moves[0].Reason)

	configure(t, s, map[string]any{"tolerance": 0.2})
	assert.Empty(t, plan(t, s).Moves)
	apply(s, p.Moves)
	assert.InDelta(t, 1.045, shares(s, s.Load.Rate)[0], 0.006)
}

// A node that joins a large cluster overloads nobody by staying empty, and is filled all the same.
func TestEmptyNodeIsFilled(t *testing.T) {
	s := even(cluster(30, 3000), 1000, 100*mib)
	join(s)
	moves, _ := settle(t, s)
	assert.Greater(t, shares(s, s.Load.Rate)[30], 0.9)
	assert.False(t, slices.ContainsFunc(moves, func(m pluginapi.Move) bool { return m.Target != 30 }))
}

func TestSmallLoadsMoveNothing(t *testing.T) {
	for name, c := range map[string]struct {
		shards int
		rate   uint32
		bytes  uint64
		config map[string]any
	}{
		"a few messages":          {shards: 30, rate: 4},
		"a few bytes":             {shards: 30, bytes: 300 << 10},
		"rounding on many shards": {shards: 9000, rate: 1},
		"min_rate":                {shards: 30, rate: 1000, config: map[string]any{"min_rate": 10_000}},
		"min_bytes":               {shards: 30, bytes: 100 * mib, config: map[string]any{"min_bytes": 1000 * mib}},
	} {
		s := even(cluster(3, c.shards), 0, 0)
		configure(t, s, c.config)
		for i := 0; i < c.shards; i += 3 {
			s.Load.Rate[i], s.Load.Bytes[i] = c.rate, c.bytes
		}
		assert.Empty(t, plan(t, s).Moves, name)
	}
}

func TestStandbysAreUsedFirst(t *testing.T) {
	s := even(cluster(3, 90), 1000, 100*mib)
	join(s)
	s.Standby = slices.Repeat([]uint32{pluginapi.NoOwner}, 90)
	for i := 60; i < 90; i++ {
		s.Standby[i] = 3
	}
	moves := plan(t, s).Moves
	require.Greater(t, len(moves), 20)
	for _, m := range moves {
		assert.EqualValues(t, s.Standby[m.Shard], m.Target)
		assert.Contains(t, m.Reason, "the standby takes over")
	}
}

func TestHotShardKeepsItsNodeToItself(t *testing.T) {
	s := even(cluster(4, 80), 1000, 0)
	s.Load.Rate[0] = 200_000
	moves, _ := settle(t, s)
	assert.Equal(t, "n000 is cleared for a shard that exceeds any node's share of traffic", moves[0].Reason)
	assert.EqualValues(t, 0, s.Owners[0])
	counts := s.Placement().Counts
	assert.LessOrEqual(t, counts[0], 2)
	assert.LessOrEqual(t, slices.Max(counts[1:])-slices.Min(counts[1:]), 2, "the others share the rest")
}

// No single move helps here unless small shards are disregarded, since every other node is nearly full.
func TestLargeShardsAreSeparated(t *testing.T) {
	for _, rate := range []uint32{30_000, 1_000_000} {
		s := even(cluster(4, 122), 1000, 0)
		own(s, func(i int) int { return 1 + i%3 })
		s.Owners[0], s.Owners[1], s.Load.Rate[0], s.Load.Rate[1], s.MaxMoves = 0, 0, rate, rate, 1
		_, undone := settle(t, s)
		assert.NotEqual(t, s.Owners[0], s.Owners[1], rate)
		assert.Zero(t, undone)
	}
}

// Each shard would overload the other node in one resource more than it relieves its own.
func TestShardsChangePlaces(t *testing.T) {
	s := even(cluster(2, 10), 10_000, 1000*mib)
	s.Load.Rate[0], s.Load.Bytes[0], s.Load.Rate[2], s.Load.Bytes[2] = 12_000, 700*mib, 12_000, 700*mib
	s.Load.Rate[1], s.Load.Bytes[1], s.Load.Rate[3], s.Load.Bytes[3] = 6000, 1200*mib, 6000, 1200*mib
	moves := plan(t, s).Moves
	require.Len(t, moves, 2)
	assert.Contains(t, moves[0].Reason, "two shards change places")
	s.MaxMoves = 1
	assert.Empty(t, plan(t, s).Moves)
	apply(s, moves)
	assert.InDeltaSlice(t, []float64{1, 1}, shares(s, s.Load.Rate), 0.01)
}

func TestHotShardGoesToTheLargestNode(t *testing.T) {
	s := even(cluster(12, 120), 1000, 0)
	s.Nodes[9].Weight, s.Load.Rate[0] = 400, 500_000
	settle(t, s)
	assert.EqualValues(t, 9, s.Owners[0])
}

func TestNearlyFullDisks(t *testing.T) {
	const gib = 1 << 30
	disk := func(used, free uint64) pluginapi.NodeLoad {
		return pluginapi.NodeLoad{Disk: pluginapi.Known(used), DiskFree: pluginapi.Known(free)}
	}
	for name, c := range map[string]struct {
		load   pluginapi.NodeLoad
		change func(*pluginapi.Snapshot)
		want   int
	}{
		"full":               {load: disk(990, gib)},
		"only the use known": {load: pluginapi.NodeLoad{Disk: pluginapi.Known(950)}},
		"large disk":         {load: disk(950, 100*gib), want: 10},
		"small disk":         {load: disk(100, 2*gib), want: 10},
		"room for three":     {load: disk(990, 4*gib+350*mib), want: 3},
		"one is on its way": {load: disk(990, 4*gib+350*mib), want: 2,
			change: func(s *pluginapi.Snapshot) { s.Busy = []pluginapi.Busy{{Shard: 0, Target: 2}} }},
		"a standby is on its way": {load: disk(990, 4*gib+350*mib), want: 2,
			change: func(s *pluginapi.Snapshot) { s.Joining = []pluginapi.Pin{{Shard: 29, Node: 2}} }},
		"no state": {load: disk(990, gib), want: 10, change: func(s *pluginapi.Snapshot) { s.Load.Bytes = nil }},
		"disabled": {load: disk(990, 0), want: 10,
			change: func(s *pluginapi.Snapshot) { configure(t, s, map[string]any{"min_disk_free": 0}) }},
	} {
		s := even(cluster(2, 30), 1000, 100*mib)
		join(s)
		s.Nodes[2].Load = c.load
		if c.change != nil {
			c.change(s)
		}
		assert.Len(t, plan(t, s).Moves, c.want, name)
	}
}

func TestNearlyFullNodesHideNoEmptyOne(t *testing.T) {
	s := even(cluster(3, 120), 1000, 1024*mib)
	for range 7 {
		join(s)
	}
	for n := 3; n < 9; n++ {
		s.Nodes[n].Load = pluginapi.NodeLoad{Disk: pluginapi.Known(950), DiskFree: pluginapi.Known(4<<30 + 100*mib)}
	}
	settle(t, s)
	assert.InDelta(t, 30, len(slices.DeleteFunc(s.Owners, func(n uint32) bool { return n != 9 })), 3)
}

// A new leader must not mistake missing reports for an idle cluster, and even out the counts.
func TestWaitsForLoadReports(t *testing.T) {
	s := cluster(2, 40)
	own(s, func(i int) int { return min(i, 1) })
	for i := range s.Nodes {
		s.Nodes[i].Load.Shards = pluginapi.Known(20)
	}
	assert.Equal(t, "waiting for the first load report of n000", plan(t, s).Reason)
	even(s, pluginapi.UnknownLoad, 0)
	s.Nodes[0].Load.Rate, s.Load.Rate[0] = pluginapi.Known(9000), 9000
	assert.Equal(t, "waiting for the first load report of n001", plan(t, s).Reason)
}

func TestUnknownFiguresCountAsAverage(t *testing.T) {
	s := even(cluster(3, 60), 1000, 100*mib)
	for i := 0; i < 60; i += 3 {
		s.Load.Rate[i], s.Load.Bytes[i] = pluginapi.UnknownLoad, pluginapi.UnknownBytes
	}
	assert.Empty(t, plan(t, s).Moves)
}

func TestMovesUnderWayCountAtTheirTarget(t *testing.T) {
	s := skew(rand.New(rand.NewPCG(1, 0)), cluster(3, 120))
	settle(t, s)
	join(s)
	for _, m := range plan(t, s).Moves {
		s.Busy = append(s.Busy, pluginapi.Busy{Shard: m.Shard, Target: m.Target})
	}
	require.NotEmpty(t, s.Busy)
	assert.Empty(t, plan(t, s).Moves)
}

// The idle node keeps reporting no load while it is given new shards, and must not get all of them.
func TestNewShardsDoNotPileUp(t *testing.T) {
	s := even(cluster(3, 120), 0, 0)
	for i := range s.Owners {
		if i >= 30 {
			s.Owners[i], s.Load.Rate[i] = pluginapi.NoOwner, pluginapi.UnknownLoad
		} else if i%3 > 0 {
			s.Load.Rate[i] = 1000
		}
	}
	for shard := uint32(30); shard < 120; shard++ {
		homes, err := balanced.Strategy{}.Allocate(s, []uint32{shard})
		require.NoError(t, err)
		s.Owners[shard], s.Load.Rate[shard] = uint32(homes.Nodes[0]), 0
	}
	counts := s.Placement().Counts
	assert.Less(t, counts[0], 85, "%v", counts)
	assert.Greater(t, counts[0], counts[1], "the idle node gets more")
}

func TestDrainIsBalancedAtOnce(t *testing.T) {
	s := skew(rand.New(rand.NewPCG(1, 0)), cluster(20, 2000))
	settle(t, s)
	s.Nodes[19].State, s.Candidates = pluginapi.StateDraining, s.Candidates[:19]
	var shards []uint32
	for i, owner := range s.Owners {
		if owner == 19 {
			shards = append(shards, uint32(i))
		}
	}
	homes, err := balanced.Strategy{}.Allocate(s, shards)
	require.NoError(t, err)
	for i, shard := range shards {
		s.Owners[shard] = uint32(homes.Nodes[i])
	}
	assert.Less(t, max(slices.Max(shares(s, s.Load.Rate)), slices.Max(shares(s, s.Load.Bytes))), 1.1)
}

// Nine shards leave one of two nodes outside the tolerance for good. Noise must not keep them moving.
func TestUnreachableBalanceIsLeftAlone(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	s := even(cluster(2, 9), 0, 0)
	for range 50 {
		for i := range s.Owners {
			s.Load.Rate[i] = 9700 + r.Uint32N(600)
		}
		require.Empty(t, plan(t, s).Moves)
	}
}

// The other nodes share what is not pinned, and are not taken for underloaded.
func TestPinnedLoadRaisesItsNodesShare(t *testing.T) {
	s := even(cluster(3, 90), 1000, 0)
	own(s, func(i int) int { return i / 70 })
	for shard := range uint32(50) {
		s.Pinned = append(s.Pinned, pluginapi.Pin{Shard: shard})
	}
	settle(t, s)
	assert.InDeltaSlice(t, []int{50, 20, 20}, s.Placement().Counts, 1)
	assert.Contains(t, plan(t, s).Reason, "balanced: ")
}
