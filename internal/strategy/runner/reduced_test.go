package runner

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/strategies/hash"
)

// A module whose fuel is just enough for the input of an older release keeps deciding, and the same.
func TestNewKeysPushNoModuleOverItsFuel(t *testing.T) {
	b := newBench(t)
	var log strings.Builder
	b.cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	wasm, err := os.ReadFile("../../../plugins-examples/c/zone-spread.wasm")
	require.NoError(t, err)
	_, err = b.store.Put(wasm)
	require.NoError(t, err)
	ask := coordinator.AskStrategy{
		Type: "t", Spec: specOf(wasm), Op: pluginapi.OpAllocate, Input: input(largeNodes), Shards: []uint32{0, 1, 2},
	}
	before, d := b.answer(ask)
	require.Nil(t, before.Failure)

	ask.Spec.Fuel = uint64(d.Calls()[0].Fuel) + 100
	for i := range ask.Input.Nodes {
		ask.Input.Nodes[i].Load.RateSlow = pluginapi.Known(1000)
		ask.Input.Nodes[i].Metrics = []pluginapi.NodeMetric{{Name: "sent", Value: 1}}
	}
	ask.Input.Load.Metrics = []pluginapi.ShardMetric{{Name: "sent", Values: make([]uint32, len(ask.Input.Owners))}}
	for range 2 {
		after, _ := b.answer(ask)
		assert.Equal(t, before, after)
	}
	assert.Equal(t, 1, strings.Count(log.String(), "fails with the full input"))

	ask.Input.Load.Metrics[0].Name = "declared"
	withMetric, _ := b.answer(ask)
	assert.NotNil(t, withMetric.Failure, "it must not decide without the user's metric")

	ask.Input.Load.Metrics = nil
	ask.Spec.Fuel -= 1000
	after, _ := b.answer(ask)
	require.NotNil(t, after.Failure)
	assert.Equal(t, "fuel", after.Failure.Verdict)
}

type aimsAtSent struct{ pluginapi.Strategy }

func (aimsAtSent) Goal(*pluginapi.Snapshot) (pluginapi.Goal, error) {
	return pluginapi.Goal{Metric: pluginapi.MetricSent}, nil
}

func TestAStrategyKeepsTheMetricOfItsGoal(t *testing.T) {
	s, in := &Strategist{ctx: t.Context()}, input(largeNodes)
	in.Load.Metrics = []pluginapi.ShardMetric{{Name: "sent", Values: make([]uint32, len(in.Owners))}}
	for impl, want := range map[pluginapi.Strategy]bool{hash.Strategy{}: false, aimsAtSent{hash.Strategy{}}: true} {
		strategy, err := host.NewNative("test", impl, nil)
		require.NoError(t, err)
		assert.Equal(t, want, s.mayAimAtMetric(strategy, in))
	}
}

type stating struct {
	pluginapi.Strategy
	goal pluginapi.Goal
}

func (s stating) Goal(*pluginapi.Snapshot) (pluginapi.Goal, error) { return s.goal, nil }

func TestAPolicyKeepsItsTraffic(t *testing.T) {
	s := &Strategist{ctx: t.Context()}
	for goal, want := range map[*pluginapi.Goal]bool{
		{Loads: []pluginapi.GoalLoad{{Measure: pluginapi.MeasureTraffic}}}: true,
		{Loads: []pluginapi.GoalLoad{{Measure: pluginapi.MeasureBytes}}}:   false,
		{Metrics: []string{"#traffic"}}:                                    true,
		{Measure: pluginapi.MeasureTraffic}:                                false, // it is older than the averages
	} {
		strategy, err := host.NewNative("test", stating{hash.Strategy{}, *goal}, nil)
		require.NoError(t, err)
		assert.Equal(t, want, s.mayAimAtMetric(strategy, input(largeNodes)), "%+v", goal)
	}
}
