package policy

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
)

func hardLimit(most uint64) Policy {
	return Policy{Limit: []Limit{{Name: "memory", Of: "x", Most: Each(most), Hard: true}}}
}

func metricX(values []uint32) pluginapi.ShardMetric {
	return pluginapi.ShardMetric{Name: "x", Values: values}
}

func TestSurvivorsTakeOnlyWhatFits(t *testing.T) {
	m := newModel(hardLimit(5000), 3, inTurn(3, 12), metricX(times(12, 1000)))
	m.s.Candidates = []int{0, 1}
	for shard := 2; shard < 12; shard += 3 {
		m.s.Owners[shard] = none
	}
	require.True(t, m.settle(50))
	assert.Equal(t, []int{5, 5, 0}, m.s.Placement().Counts)
	g := goalOf(m.policy, m.s)
	require.Len(t, g.Unplaceable, 2)
	assert.Len(t, g.Unmet, 1)
	assert.Contains(t, newSearch(new(m.policy), m.s, g.Unplaceable...).allocate(g.Unplaceable).Reasons[0], `"memory"`)

	m.s.Candidates = []int{0, 1, 2}
	require.True(t, m.settle(50))
	assert.Equal(t, []int{4, 4, 4}, m.s.Placement().Counts)
	assert.Empty(t, goalOf(m.policy, m.s).Unplaceable)
}

func TestANodeOverAHardLimitStopsOnlyWhatItMust(t *testing.T) {
	for name, c := range map[string]struct {
		values    []uint32
		stoppable bool
		stopped   []uint32
	}{
		"the smallest that suffices": {[]uint32{100, 700, 300, 150}, true, []uint32{2}},
		"several":                    {[]uint32{900, 900, 900, 0}, true, []uint32{0, 0}},
		"within the tolerance":       {[]uint32{500, 550}, true, nil},
		"state in memory":            {[]uint32{900, 900}, false, nil},
	} {
		m := newModel(hardLimit(1000), 1, make([]uint32, len(c.values)), metricX(c.values))
		m.s.Stoppable, m.slowest = c.stoppable, 5
		require.True(t, m.settle(100), name)
		assert.Equal(t, len(c.stopped), m.moves, name)
		if len(c.stopped) == 1 {
			assert.Equal(t, none, m.s.Owners[c.stopped[0]], name)
		}
	}
}

func TestNoiseDoesNotStopAndStartShards(t *testing.T) {
	m := newModel(hardLimit(5000), 2, slices.Repeat([]uint32{none}, 14), metricX(times(14, 1000)))
	m.noise = 0.03
	for range 500 {
		m.step()
	}
	assert.Zero(t, m.released)
	assert.Equal(t, []int{5, 5}, m.s.Placement().Counts)
}

func TestAHardLimitOutranksAnEarlierSoftOne(t *testing.T) {
	most := func(limits ...uint64) func(*pluginapi.Node) uint64 {
		return func(n *pluginapi.Node) uint64 { return limits[number(n)] }
	}
	p := Policy{Limit: []Limit{{Of: Shards, Most: most(9, 1)}, {Of: Shards, Most: most(2, 9), Hard: true}}}
	s := holding(times(6, 1), 6, 0)
	assert.Equal(t, "its node is over Limit 2", movesOf(p, s)[0].Reason)
	assert.Equal(t, []float64{2, 4}, settle(t, p, s))
}

func TestRequireDoesNotOverfillAHardLimit(t *testing.T) {
	p := hardLimit(1000)
	p.Require = firstNodes(1)
	s := holding(times(4, 400), 0, 4)
	assert.Equal(t, []float64{800, 800}, settle(t, p, s))
	assert.Empty(t, goalOf(p, s).Violations)
}

func TestWithoutFiguresAHardLimitStartsAllShards(t *testing.T) {
	cold := newModel(hardLimit(5000), 2, slices.Repeat([]uint32{none}, 20), metricX(times(20, pluginapi.UnknownLoad)))
	cold.step()
	assert.Equal(t, []int{10, 10}, cold.s.Placement().Counts)
}

func TestAChainMakesRoomForAWaitingShard(t *testing.T) {
	m := newModel(hardLimit(1000), 2, []uint32{0, 1, none}, metricX([]uint32{400, 400, 800}))
	require.True(t, m.settle(50))
	assert.NotContains(t, m.s.Owners, none)
	assert.Equal(t, 1, m.moves)
}

func TestNoStartExceedsAHardLimit(t *testing.T) {
	r := rand.New(rand.NewPCG(11, 0))
	for trial := range 600 {
		fill := []float64{0.8, 0.93, 0.98, 1.1}[trial%4]
		in := randomInstance(r, 3+r.IntN(6), 20+r.IntN(60), fill, trial%5 == 4)
		m := in.model()
		m.policy.Limit[0].Hard, m.policy.Prefer = true, firstNodes(r.IntN(3))
		m.s.Stoppable, m.slowest, m.forgets = trial%3 > 0, r.IntN(15), float64(r.IntN(3))/20
		m.r, m.skips = rand.New(rand.NewPCG(uint64(trial), 0)), func(pluginapi.Move) bool { return r.IntN(5) == 0 }
		m.watch = func(_ uint32, n int) { require.LessOrEqual(t, in.fills(m.s.Owners)[n], 1.0, trial) }
		require.True(t, m.settle(2000), trial)
		if m.s.Stoppable {
			require.LessOrEqual(t, slices.Max(in.fills(m.s.Owners)), 1.06, trial)
		}
	}
}

func TestAReservationStopsNoShard(t *testing.T) {
	m := newModel(hardLimit(1000), 1, []uint32{0, none, none}, metricX([]uint32{450, 700, 2000}))
	m.s.Memo = (&memo{reservations: []reservation{{shard: 1, awaits: 2}}}).encode(m.s)
	require.True(t, m.settle(200))
	assert.Zero(t, m.moves)
}

func TestAPinThatDoesNotFitTakesNoRoom(t *testing.T) {
	m := newModel(hardLimit(1000), 1, []uint32{0, none, none}, metricX([]uint32{500, 600, 300}))
	m.s.Pinned = []pluginapi.Pin{{Shard: 1}}
	assert.Equal(t, 0, newSearch(&m.policy, m.s, 1, 2).allocate([]uint32{1, 2}).Nodes[1])
}

func TestNoRoomIsMadeForAnUnusedShard(t *testing.T) {
	m := newModel(hardLimit(1000), 2, []uint32{0, 1, none}, metricX([]uint32{400, 400, 800}))
	m.s.Stoppable = false
	assert.Empty(t, newSearch(&m.policy, m.s).plan(pluginapi.NoMoveLimits).Moves)
}

// Each node is full in one of two limits, so every subtree seems to have room.
func TestAnAllocationWithoutRoomKeepsToItsSteps(t *testing.T) {
	const nodes = 1024
	full := func(parity int) Limit {
		most := func(n *pluginapi.Node) uint64 { return 1 + 99*uint64((number(n)+parity)%2) }
		return Limit{Of: Shards, Most: most, Hard: true}
	}
	s := holding(times(2*nodes, 1), slices.Repeat([]int{1}, nodes)...)
	var asked []uint32
	for n := range s.Nodes {
		s.Nodes[n].Weight, asked = uint64(100+n), append(asked, uint32(nodes+n))
	}
	search := newSearch(&Policy{Limit: []Limit{full(0), full(1)}}, s, asked...)
	steps := search.steps
	assert.Equal(t, pluginapi.NoTarget, slices.Max(search.allocate(asked).Nodes))
	assert.Greater(t, search.steps, -steps)
}

func TestASoftLimitDoesNotHideTheHosts(t *testing.T) {
	p := Policy{Limit: []Limit{{Of: Shards, Most: Each(1)}}, Require: firstNodes(1)}
	p.Require[0].Shards = func(s uint32) bool { return s == 1 }
	m := newModel(p, 2, []uint32{0, 1})
	m.s.MaxShards = 1
	require.True(t, m.settle(50))
	assert.Equal(t, []uint32{1, 0}, m.s.Owners)
}

func TestSeveralShardsMakeRoomForALargeOne(t *testing.T) {
	for _, nodes := range []int{2, 10} {
		sizes := append(times(4*nodes, 100), 850)
		m := newModel(hardLimit(1000), nodes, append(inTurn(nodes, 4*nodes), none), metricX(sizes))
		m.slowest = 2
		require.True(t, m.settle(100))
		assert.NotContains(t, m.s.Owners, none)
		assert.Zero(t, m.released)
	}
	m := newModel(hardLimit(1000), 2, append(inTurn(2, 14), none), metricX(append(times(14, 100), 850)))
	require.True(t, m.settle(100))
	assert.Zero(t, m.moves, "there is no room for those that would have to leave")
}

func TestAnOversizedShardLeavesAlone(t *testing.T) {
	m := newModel(hardLimit(1000), 2, append(inTurn(2, 12), 0), metricX(append(times(12, 100), 1200)))
	m.slowest = 3
	require.True(t, m.settle(50))
	assert.Equal(t, append(inTurn(2, 12), none), m.s.Owners)
	assert.Equal(t, 1, m.moves)
}

func TestLostFiguresDoNotLiftAHardLimit(t *testing.T) {
	m := newModel(hardLimit(1000), 1, []uint32{0, 0, none}, metricX([]uint32{500, 500, pluginapi.UnknownLoad}))
	m.step()
	m.s.Load.Metrics[0].Values = times(3, pluginapi.UnknownLoad)
	for range lostWait/2000 - 1 {
		m.step()
	}
	assert.Equal(t, none, m.s.Owners[2])
	assert.Equal(t, []uint32{2}, goalOf(m.policy, m.s).Unplaceable)
	m.settle(20)
	assert.EqualValues(t, 0, m.s.Owners[2], "figures that never return must not keep it down")
}

func TestAnOversizedShardMovesIfItFitsElsewhere(t *testing.T) {
	m := newModel(hardLimit(0), 2, []uint32{0, 0, 1}, metricX([]uint32{1200, 100, 100}))
	m.policy.Limit[0].Most = func(n *pluginapi.Node) uint64 { return []uint64{1000, 8000}[number(n)] }
	assert.Equal(t, 1, movesOf(m.policy, m.s)[0].Target)
}

func TestNoShardLeavesForOneThatIsStopping(t *testing.T) {
	m := newModel(hardLimit(1000), 2, append(inTurn(2, 12), 0), metricX(append(times(12, 100), 1200)))
	m.s.Busy = []pluginapi.Busy{{Shard: 12, Target: pluginapi.NoTarget}}
	assert.Empty(t, movesOf(m.policy, m.s))
}

func TestTrialMovesDoNotFillTheTableOfASpread(t *testing.T) {
	for nodes := 10; nodes < 30; nodes++ {
		p := hardLimit(1000)
		p.Spread = []Spread{{Shards: only(uint32(nodes - 1))}}
		owners := append(inTurn(nodes, 4*nodes), times(8, none)...)
		m := newModel(p, nodes, owners, metricX(append(times(4*nodes, 100), times(8, 850)...)))
		assert.True(t, m.step(), nodes)
	}
}

func TestTheWaitForLostFiguresEndsWithoutRebalances(t *testing.T) {
	m := newModel(hardLimit(1000), 1, []uint32{0, 0, 0}, metricX(times(3, 10)))
	m.step()
	m.s.Load.Metrics[0].Values[0], m.s.Owners[2] = pluginapi.UnknownLoad, none
	m.allocate()
	assert.Equal(t, none, m.s.Owners[2])
	m.s.Now += lostWait
	m.allocate()
	assert.EqualValues(t, 0, m.s.Owners[2])
}

func TestOnlyTheFiguresOfAHardLimitDelayAnAllocation(t *testing.T) {
	p := hardLimit(1000)
	p.Balance = []Load{{Of: "y"}}
	m := newModel(p, 1, []uint32{0, 0}, metricX(times(2, 10)), pluginapi.ShardMetric{Name: "y", Values: times(2, 10)})
	m.step()
	m.s.Load.Metrics[1].Values[0], m.s.Owners[1] = pluginapi.UnknownLoad, none
	m.allocate()
	assert.EqualValues(t, 0, m.s.Owners[1])
}
