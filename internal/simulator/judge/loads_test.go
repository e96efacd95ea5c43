package judge

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/hash"
	"github.com/droverhq/drover/strategies/rendezvous"
)

func withMetric(in *input, name string, values ...uint32) *input {
	in.Load.Metrics = append(in.Load.Metrics, pluginapi.ShardMetric{Name: name, Values: values})
	for n := range in.Nodes {
		in.Nodes[n].Metrics = append(in.Nodes[n].Metrics, pluginapi.NodeMetric{Name: name})
	}
	return in
}

func TestLoadsGroupsAndTolerance(t *testing.T) {
	type loads = []pluginapi.GoalLoad
	two := func(x, y []uint32) *input { return withMetric(withMetric(cluster(4, 4), "x", x...), "y", y...) }
	even, left := slices.Repeat([]uint32{5}, 8), []uint32{9, 9, 9, 9, 1, 1, 1, 1}
	both, counts := goal{Loads: loads{{Metric: "x"}, {Metric: "y"}}}, loads{{Measure: Shards}}
	for name, c := range map[string]struct {
		goal goal
		in   *input
		want finding.Name
	}{
		"both even":         {both, two(even, even), ""},
		"the second uneven": {both, two(even, left), finding.UnusedNode},
		"by its capacities": {
			goal{Loads: loads{{Metric: "x"}, {Metric: "y", Capacities: []uint64{9, 1}}}}, two(even, left), "",
		},
		"each move harms the other load": {
			goal{Loads: loads{{Metric: "x", Capacities: []uint64{1, 1}}, {Metric: "y", Capacities: []uint64{99, 1}}}},
			two(left, []uint32{99, 99, 99, 99, 1, 1, 1, 1}), "",
		},
		"groups":           {goal{Loads: counts, Groups: []uint64{0, 0, 1}}, cluster(20, 20, 0), ""},
		"within a group":   {goal{Loads: counts, Groups: []uint64{0, 1, 1}}, cluster(20, 20, 0), finding.UnusedNode},
		"beyond tolerance": {goal{Loads: counts, Tolerance: 6}, cluster(60, 40), finding.OverloadedNode},
		"within it":        {goal{Loads: counts, Tolerance: 50}, cluster(60, 40), ""},
	} {
		assert.Equal(t, c.want, judgeOf(t, stating(c.goal)).settled(c.in).Name, name)
	}
	report := judgeOf(t, stating(goal{Loads: both.Loads, Metrics: []string{"z"}})).Assess(two(even, left))
	assert.Equal(t, "y", report.Metric, "it is the least even")
	assert.Equal(t, []string{"z"}, report.Unreported)
}

// Pins hold 53 % of the load on node a, and b has one shard with 40 %.
func TestShareThatPinsHaveRaisedIsNoCapacity(t *testing.T) {
	s := stater{goal: func(in *input) (goal, error) {
		return goal{Metric: "x", Shares: in.SharesBy("x", func(_, cost int) uint64 { return uint64(cost) })}, nil
	}}
	in := withPins(withMetric(cluster(2, 1, 1, 1), "x", 400, 130, 400, 35, 35), []uint32{0, 1})
	assert.Empty(t, judgeOf(t, s).settled(in))
	in = withPins(withMetric(cluster(2, 4, 0, 1), "x", 400, 130, 100, 100, 100, 100, 70), []uint32{0, 1})
	assert.Equal(t, finding.UnusedNode, judgeOf(t, s).settled(in).Name)
}

func TestUnplaceableShardsNeedNoOwner(t *testing.T) {
	try := func(unplaceable uint32, replaces bool) finding.Name {
		j, in := judgeOf(t, stating(goal{Unplaceable: []uint32{unplaceable}})), cluster(1, 2)
		j.Replaces, in.Owners[2] = replaces, pluginapi.NoOwner
		j.Called(&coordinator.AskStrategy{Op: pluginapi.OpAllocate, Input: in, Shards: []uint32{2}},
			&coordinator.StrategyAnswered{Homes: pluginapi.Homes{Nodes: []int{pluginapi.NoTarget}}})
		return j.settled(in).Name
	}
	assert.Empty(t, try(2, false))
	assert.Equal(t, finding.Unallocated, try(1, false))
	assert.Equal(t, finding.Unallocated, try(2, true))
}

func TestNewStrategyMustHaveANodeForOwnedShards(t *testing.T) {
	for replaces, want := range map[bool]finding.Name{false: "", true: finding.Unallocated} {
		j, in := judgeOf(t, stating(goal{Unplaceable: []uint32{1}})), cluster(1, 2)
		j.Replaces = replaces
		assert.Equal(t, want, j.settled(in).Name)
		assert.Contains(t, j.Assess(in).String(), "no node for 1 shard")
	}
}

func TestTrafficIsNoMetric(t *testing.T) {
	assert.Equal(t, []string{"x"}, MetricsOf(&goal{Metrics: []string{"#traffic", "x"}}))
}

// bounded is a strategy with another bound on its moves.
type bounded struct {
	pluginapi.Strategy
	percent uint64
}

func (b bounded) Goal(*input) (goal, error) { return goal{Hashed: true, MovesPercent: b.percent}, nil }

func TestMovesOfAJoinAreBounded(t *testing.T) {
	try := func(s pluginapi.Strategy) finding.Finding {
		j, in := judgeOf(t, s), cluster(400, 0, 0, 0, 0, 0, 0, 0)
		_, ended := j.settle(in)
		assert.True(t, ended)
		return j.settled(in)
	}
	assert.Empty(t, try(rendezvous.Strategy{}))
	assert.Empty(t, try(hash.Strategy{}), "it states no bound")
	assert.Empty(t, try(bounded{hash.Strategy{}, 1000}))
	held := cluster(30, 30, 30)
	held.MaxMoves = 0
	assert.Empty(t, judgeOf(t, rendezvous.Strategy{}).settled(held), "those moves have another cause")
	found := try(bounded{hash.Strategy{}, 150})
	assert.Equal(t, finding.NeedlessMoves, found.Name)
	assert.Contains(t, found.Detail, "where 50 would do")
	stated, _ := rendezvous.Strategy{}.Goal(nil)
	assert.EqualValues(t, 100, stated.MovesPercent)
}

// The first node has two hot shards, and the last only idle ones.
func TestIdleShardsDoNotHideAnUnusedNode(t *testing.T) {
	for _, nodes := range []int{4, 32, 64, 100} {
		counts := slices.Repeat([]int{1}, nodes)
		counts[0], counts[nodes-1] = 2, 2000
		values := append(slices.Repeat([]uint32{1000}, nodes), make([]uint32, 2000)...)
		for _, tolerance := range []uint64{6, 50} {
			j := judgeOf(t, stating(goal{Metric: "x", Tolerance: tolerance}))
			assert.Equal(t, finding.UnusedNode, j.settled(withMetric(cluster(counts...), "x", values...)).Name, nodes)
		}
	}
}

func TestEmptyGroupDoesNotMakeALoadLight(t *testing.T) {
	in := cluster(append([]int{20, 20, 20}, make([]int, 20)...)...)
	in.Load.RateSlow = append(slices.Repeat([]uint32{450_000}, 20), slices.Repeat([]uint32{1000}, 40)...)
	groups := append(make([]uint64, 3), slices.Repeat([]uint64{1}, 20)...)
	g := goal{Loads: []pluginapi.GoalLoad{{Measure: Traffic}}, Groups: groups, Tolerance: 6}
	assert.Equal(t, finding.UnusedNode, judgeOf(t, stating(g)).settled(in).Name)
}

func TestOnlyAnAllocationWithoutFiguresIsExcused(t *testing.T) {
	limited := goal{Metrics: []string{"x"}, Violations: []string{"over a limit"}}
	for name, c := range map[string]struct {
		goal   goal
		figure uint32 // at the allocation
		want   finding.Name
	}{
		"unknown":      {limited, pluginapi.UnknownLoad, ""},
		"known":        {limited, 5, finding.NeedlessMoves},
		"no violation": {goal{Metrics: limited.Metrics}, pluginapi.UnknownLoad, finding.NeedlessMoves},
		"not named":    {goal{Violations: limited.Violations}, pluginapi.UnknownLoad, finding.NeedlessMoves},
	} {
		present := c.goal
		j := judgeOf(t, stater{goal: func(in *input) (goal, error) {
			if in.Load.Metric("x")[0] == 0 {
				return goal{}, nil
			}
			return present, nil
		}})
		before := withMetric(cluster(20, 20), "x", slices.Repeat([]uint32{c.figure}, 40)...)
		after := withMetric(cluster(20, 20), "x", slices.Repeat([]uint32{5}, 40)...)
		j.Called(&coordinator.AskStrategy{Op: pluginapi.OpAllocate, Input: before}, &coordinator.StrategyAnswered{})
		j.rebalanced(after, pluginapi.Plan{Moves: []pluginapi.Move{{Target: 1}}})
		for shard := uint32(20); shard < 40; shard++ {
			j.Moved(model.Move{Shard: shard, To: "a", Chosen: true})
			j.Moved(model.Move{Shard: shard, From: "a", To: "b", Chosen: true, Optional: true})
		}
		present.Violations = nil
		assert.Equal(t, c.want, j.settled(after).Name, name)
	}
}
