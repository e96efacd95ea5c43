package plan

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// withMetrics gives each shard a cost of 100, and each node a heap of 500.
func withMetrics(state State, shards int) State {
	cost := protocol.Metric{Type: "kv", Name: "cost"}
	for shard := range sharding.ShardID(shards) {
		cost.Shards = append(cost.Shards, protocol.ShardValue{Shard: shard, Value: 100})
	}
	for _, m := range state.Leader.Members {
		m.Report.Metrics = []protocol.Metric{cost, {Type: "kv", Name: "heap", OfNode: true, Node: new(uint64(500))}}
	}
	return state
}

func TestPlansCarryMetrics(t *testing.T) {
	s, err := newSimulation(t.Context(), withMetrics(cluster{nodes: 3, shards: 12}.state(t), 12), newTrial(t))
	require.NoError(t, err)
	require.NoError(t, s.apply(&spec.PlanRequest{Drain: []string{"n2"}, LoadFactor: 2}))
	require.NoError(t, s.Settle())
	state, err := s.capture()
	require.NoError(t, err)
	inputs, err := Inputs(t.Context(), state)
	require.NoError(t, err)
	in := inputs[0].Snapshot
	assert.Equal(t, slices.Repeat([]uint32{200}, 12), in.Load.Metric("cost"))
	assert.Equal(t, pluginapi.Known(1200), in.Nodes[0].Metric("cost"))
	assert.Equal(t, pluginapi.Known(700), in.Nodes[0].Metric("heap"), "it grows with the node's shards")
}

func TestAScaledCopyCarriesMetrics(t *testing.T) {
	state := withMetrics(cluster{nodes: 2, shards: 800}.state(t), 800)
	state.Leader.Members[1].Report.Metrics = nil
	full, err := newSimulation(t.Context(), state, nil)
	require.NoError(t, err)
	full.Elect()
	small, err := full.ScaleDown("kv", full.Machine.StrategyInput("kv"))
	require.NoError(t, err)
	inputs, err := Inputs(t.Context(), State{Leader: small})
	require.NoError(t, err)
	nodes := inputs[0].Snapshot.Nodes
	assert.Equal(t, pluginapi.Known(40_000), nodes[0].Metric("cost"))
	assert.Equal(t, pluginapi.Known(500), nodes[0].Metric("heap"))
	assert.Empty(t, nodes[1].Metrics, "unknown is not 0")
}
