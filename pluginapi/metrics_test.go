package pluginapi_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/pluginapi"
)

// An unknown metric differs from zero, for a shard and for a node, in a file and after encoding in any order.
func TestUnknownMetricsAreNotZero(t *testing.T) {
	f, err := snapshotfile.Parse([]byte(`{"owners": ["a", "b"],
		"nodes": [{"name": "a", "load": {"metrics": {"heap": 0, "cpu_us": 7}}},
		          {"name": "b", "load": {"metrics": {"heap": null}}}],
		"load": {"metrics": {"sent": [0, null], "connections": [3, 4]}}}`))
	require.NoError(t, err)
	sorted := pluginapi.AppendInput(nil, pluginapi.OpRebalance, &f.Snapshot, nil)
	ofNode, ofShards := f.Snapshot.Nodes[0].Metrics, f.Snapshot.Load.Metrics
	ofNode[0], ofNode[1], ofShards[0], ofShards[1] = ofNode[1], ofNode[0], ofShards[1], ofShards[0]
	require.Equal(t, sorted, pluginapi.AppendInput(nil, pluginapi.OpRebalance, &f.Snapshot, nil))

	in, err := pluginapi.DecodeInput(sorted)
	require.NoError(t, err)
	s := &in.Snapshot
	assert.Equal(t, pluginapi.Known(0), s.Nodes[0].Metric("heap"))
	assert.Equal(t, pluginapi.Known(7), s.Nodes[0].Metric("cpu_us"))
	assert.False(t, s.Nodes[1].Metric("heap").Known)
	assert.Equal(t, []uint32{0, pluginapi.UnknownLoad}, s.Load.Metric(pluginapi.MetricSent))
	assert.Nil(t, s.Load.Metric("heap"))
}

func TestAMetricHasOneNameAndAValueForEachShard(t *testing.T) {
	for _, metrics := range [][]pluginapi.ShardMetric{
		{{Name: "a", Values: []uint32{1, 2}}},
		{{Name: "a", Values: []uint32{1}}, {Name: "b", Values: []uint32{1}}, {Name: "a", Values: []uint32{1}}},
	} {
		s := pluginapi.Snapshot{Owners: []uint32{pluginapi.NoOwner}, Load: pluginapi.ShardLoads{Metrics: metrics}}
		var wrong *pluginapi.DecodeError
		require.ErrorAs(t, s.Validate(nil), &wrong)
		assert.Equal(t, "load.metrics.a", wrong.Path)
	}
}
