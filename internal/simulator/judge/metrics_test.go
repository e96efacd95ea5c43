package judge

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/pluginapi"
)

func TestOnlyViolationsFromAMetricExcuseAnAllocation(t *testing.T) {
	var required bool
	j := judgeOf(t, stater{goal: func(in *input) (goal, error) {
		g := goal{Measure: pluginapi.MeasureNone, Metrics: []string{"x"}, Violations: []string{"not preferred"}}
		if required {
			g.Violations = []string{"breaks a requirement"}
		} else if in.Load.Metric("x")[0] > 0 {
			g.Violations = []string{"over a limit"}
		}
		return g, nil
	}})
	allocateAndRepair := func() []finding.Finding {
		j.Called(&coordinator.AskStrategy{Op: pluginapi.OpAllocate, Input: cluster(40, 0)},
			&coordinator.StrategyAnswered{})
		in := cluster(40, 0)
		in.Load.Metrics = []pluginapi.ShardMetric{{Name: "x", Values: slices.Repeat([]uint32{5}, 40)}}
		j.rebalanced(in, pluginapi.Plan{Moves: []pluginapi.Move{{Target: 1}}})
		for shard := range uint32(40) {
			j.Moved(model.Move{Shard: shard, To: "a", Chosen: true})
			j.Moved(model.Move{Shard: shard, From: "a", To: "b", Chosen: true, Optional: true})
		}
		j.Event()
		return j.Findings()
	}
	assert.Empty(t, allocateAndRepair())
	assert.Empty(t, allocateAndRepair(), "the goal is asked again after an event")
	required = true
	if found := allocateAndRepair(); assert.Len(t, found, 1) {
		assert.Equal(t, finding.NeedlessMoves, found[0].Name)
	}
}

func TestAMetricWithoutAFigureIsUnreported(t *testing.T) {
	j := judgeOf(t, stating(goal{Metric: "ghost"}))
	for _, value := range []uint32{0, pluginapi.UnknownLoad, 1} {
		in := cluster(2, 2)
		in.Load.Metrics = []pluginapi.ShardMetric{{Name: "ghost", Values: slices.Repeat([]uint32{value}, 4)}}
		text := j.Assess(in).String()
		if value == 1 {
			assert.Equal(t, `no node is above its share of the metric "ghost"`, text)
		} else {
			assert.Equal(t, `no node reports the metric "ghost", or only as 0`, text)
		}
	}
}
