package harness_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/pluginapi"
)

// A node asks for so many homes at once, and so does the simulator: what a
// strategy costs does not grow with what waits.
func TestSimulateAsksAsANode(t *testing.T) {
	var asked []int
	s := harness.Native(t, "counts", funcs{allocate: func(s *pluginapi.Snapshot, shards []uint32) (pluginapi.Homes,
		error) {
		asked = append(asked, len(shards))
		return pluginapi.Homes{Nodes: make([]int, len(shards))}, nil
	}})
	const shards = 2*coordinator.HomesPerQuestion + 5
	rounds := []int{}
	run := harness.Simulate(t, s, harness.NewCluster(2, shards),
		lab.Options{Watch: func(round, most int) { rounds = append(rounds, round, most) }})
	assert.Equal(t, []int{coordinator.HomesPerQuestion, coordinator.HomesPerQuestion, 5}, asked)
	assert.Equal(t, shards, run.Homes)
	assert.Equal(t, []int{1, 100, 2, 100, 3, 100, 4, 100}, rounds)
}

// Each time that events leave a strategy going round in circles is told.
func TestSimulateTellsEachCycle(t *testing.T) {
	run := harness.Simulate(t, harness.Native(t, "literal", funcs{rebalance: flaw{atOne: true}.level}),
		harness.NewCluster(2, 0).Counts(3, 2),
		lab.Options{Rounds: 14, Events: []lab.Event{{Round: 7, Kind: lab.Demand, Rate: 1}}})
	require.Len(t, run.Cycles, 2)
	assert.Equal(t, []int{0, 7}, []int{run.Cycles[0].From, run.Cycles[1].From})
}

// What a node has is told from the beginning on, shards that wait for it too.
func TestSimulateShares(t *testing.T) {
	run := harness.Simulate(t, native(t, "leastshard"), harness.NewCluster(2, 5).Even().Capacity(50, "b"),
		lab.Options{Events: []lab.Event{{Round: 2, Kind: lab.Away, Node: "b"}}})
	assert.Equal(t, []lab.NodeShare{{Node: "a", Shards: 3, Weight: 100, Candidate: true},
		{Node: "b", Shards: 2, Weight: 50, Candidate: true}}, run.Start)
	assert.Equal(t, lab.NodeShare{Node: "b", Waiting: 2, Weight: 50}, run.Rounds[1].Nodes[1])
}

// Configure lays one configuration over another.
func TestConfigure(t *testing.T) {
	over, err := pluginapi.NewConfig(map[string]any{"b": 2, "c": "x"})
	require.NoError(t, err)
	want, err := harness.NewCluster(1, 0).Config("a", 1).Config("b", 2).Config("c", "x").Snapshot()
	require.NoError(t, err)
	got, err := harness.NewCluster(1, 0).Config("a", 1).Config("b", 1).Configure(over).Configure(nil).Snapshot()
	require.NoError(t, err)
	assert.Equal(t, want.Config, got.Config)
	_, err = harness.NewCluster(1, 0).Configure(pluginapi.Config("\xff")).Snapshot()
	assert.ErrorContains(t, err, "config: ")
}
