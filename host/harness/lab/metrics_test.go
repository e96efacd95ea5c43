package lab_test

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/pluginapi"
)

const unknown = pluginapi.UnknownLoad

// withMetric returns even traffic, and a metric.
func withMetric(name string, values ...uint32) pluginapi.ShardLoads {
	return pluginapi.ShardLoads{
		Rate: slices.Repeat([]uint32{10}, len(values)), Metrics: []pluginapi.ShardMetric{{Name: name, Values: values}},
	}
}

func TestNodesHaveTheSumsOfTheirShards(t *testing.T) {
	c := lab.NewCluster(3, 0).Counts(2, 1, 1).Metric("cost", 5, 0, 1, 2).NodeMetric("heap", 7, "a").
		Happen(lab.Event{Kind: lab.Mute, Node: "b"})
	text, err := json.Marshal(c)
	require.NoError(t, err)
	file, err := snapshotfile.Parse(text)
	require.NoError(t, err)
	s := &file.Snapshot
	assert.Equal(t, []uint32{5, 5, unknown, unknown}, s.Load.Metric("cost"))
	assert.ElementsMatch(t, []pluginapi.NodeMetric{{Name: "cost", Value: 10}, {Name: "heap", Value: 7}},
		s.Nodes[0].Metrics)
	assert.Empty(t, slices.Concat(s.Nodes[1].Metrics, s.Nodes[2].Metrics))

	s, err = lab.FromSnapshot(s).Own("b", 0).Happen(lab.Event{Kind: lab.Reshard}).Snapshot()
	require.NoError(t, err)
	assert.Equal(t, pluginapi.Known(5), s.Nodes[0].Metric("cost"), "a sum follows a move at once")
	assert.Equal(t, []uint32{3, 3, unknown, unknown, 2, 2, unknown, unknown}, s.Load.Metric("cost"))
}

func TestTrafficIsJudgedByAMetric(t *testing.T) {
	for _, c := range []struct {
		metric, traffic string
		want            float64
	}{{"cost", "", 1.5}, {"cost", lab.Messages, 1}, {"sent", "", 1}, {"sent", "sent", 1.5}} {
		run := new(scripted).play(t, lab.NewCluster(2, 0).Counts(2, 2), withMetric(c.metric, 3, 3, 1, 1),
			lab.Options{Rounds: 1, Traffic: c.traffic})
		assert.Equal(t, c.want, run.Rounds[0].Load.Traffic, c)
	}
}

func TestMetricsAreLateOrMissing(t *testing.T) {
	play := func(o lab.Options) []*pluginapi.Snapshot {
		s := &scripted{moves: map[int][]pluginapi.Move{1: {{Shard: 0, Target: 1}}}}
		s.play(t, lab.NewCluster(2, 0).Counts(2, 1), withMetric("cost", 1000, 1000, 1000), o)
		return s.rebalanced
	}
	inputs := play(lab.Options{Rounds: 31, NodeMetrics: []string{"cost"}})
	last := inputs[len(inputs)-1]
	assert.Nil(t, last.Load.Metrics)
	assert.Equal(t, pluginapi.Known(1368), last.Nodes[0].Metric("cost"), "a minute later, 1/e of the shard remains")

	inputs = play(lab.Options{Rounds: 46, Reconnect: 45})
	assert.Equal(t, []uint32{1000, 1000, 1000}, inputs[14].Load.Metric("cost"), "the new owner inherits it")
	assert.Equal(t, []uint32{368, 1000, 1000}, inputs[len(inputs)-1].Load.Metric("cost"))

	var known []int
	for _, in := range play(lab.Options{Rounds: 8, Events: []lab.Event{
		{Round: 3, Kind: lab.Mute, Node: "a"}, {Round: 4, Kind: lab.Unmute, Node: "a"}, {Round: 6, Kind: lab.Elect},
	}}) {
		known = append(known, len(in.Nodes[0].Metrics)+len(in.Nodes[1].Metrics))
	}
	assert.Equal(t, []int{2, 2, 1, 2, 2, 0, 2}, known, "a leader does not rebalance in its first round")
}

func TestAMoveThatCopiesNothingHasAPrice(t *testing.T) {
	stored := withMetric("connections", 6, 2, 0, 0)
	stored.Bytes = []uint64{1, 1, 1, 1}
	for want, load := range map[float64]pluginapi.ShardLoads{
		0.75: withMetric("connections", 6, 2, 0, 0), 0.25: withMetric("connections", 0, 0, 0, 0), 0: stored,
		1.0 / 4 * 3 / 2: withMetric("connections", 6, 2, unknown, unknown),
	} {
		s := &scripted{moves: map[int][]pluginapi.Move{1: {{Shard: 0, Target: 1}}}}
		run := s.play(t, lab.NewCluster(2, 4).AllOn("a"), load, lab.Options{Rounds: 1})
		assert.Equal(t, want, run.Rounds[0].Load.Disrupted)
	}
}
