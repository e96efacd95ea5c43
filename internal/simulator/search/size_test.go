package search

import (
	"errors"
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/simulator/sample"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/hash"
)

// bounded fails its rebalances above a number of nodes, and keeps the input with the most.
type bounded struct {
	hash.Strategy
	nodes   int
	largest *pluginapi.Snapshot
}

func (b bounded) Rebalance(in *pluginapi.Snapshot) (pluginapi.Plan, error) {
	if len(in.Nodes) > len(b.largest.Nodes) {
		*b.largest = *in
	}
	if len(in.Nodes) > b.nodes {
		return pluginapi.Plan{}, errors.New("too many nodes")
	}
	return pluginapi.Plan{}, nil
}

func TestFindSize(t *testing.T) {
	for most, want := range map[int]int{sample.MaxNodes: sample.MaxNodes, 500: 300, 2: 0} {
		size, err := FindSize(t.Context(), lab.Native("bounded", bounded{nodes: most, largest: &pluginapi.Snapshot{}}),
			Options{})
		require.NoError(t, err)
		assert.Equal(t, want, size.Nodes)
		assert.Equal(t, want == sample.MaxNodes, size.Failure == "")
	}
}

// A large history has the nodes that were asked for, and each is as costly to read as one of a real leader's.
func TestLargeHistoriesHaveRealInputs(t *testing.T) {
	var in pluginapi.Snapshot
	o := Options{Seed: 2*largeEvery - 1, Histories: 1, MaxShards: 1000, MaxNodes: 200}
	results, err := Run(t.Context(), lab.Native("bounded", bounded{nodes: 200, largest: &in}), o)
	require.NoError(t, err)
	assert.Empty(t, results)
	require.Greater(t, len(in.Nodes), 190)
	assert.EqualValues(t, 1024, in.MaxMoves)
	assert.NotNil(t, in.Standby2)
	n := in.Nodes[in.OwnerOf(0)]
	assert.Len(t, n.Coord.Vec, len(sample.Node(0).Coord.Vec))
	for _, node := range []pluginapi.Node{n, sample.Node(0)} {
		for field, figure := range reflect.ValueOf(node.Load).Fields() {
			assert.True(t, figure.Interface().(pluginapi.Figure).Known, field.Name)
		}
	}
}
