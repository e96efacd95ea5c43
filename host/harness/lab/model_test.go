package lab_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/pluginapi"
)

func TestShardWaitsForItsStandbyThroughAReshard(t *testing.T) {
	run := (&scripted{}).play(t, lab.NewCluster(2, 2).Even().Standby(""), sized(2), lab.Options{
		Rounds: 8, Events: []lab.Event{
			{Round: 3, Kind: lab.Away, Node: "a"}, {Round: 3, Kind: lab.Crash, Node: "b"},
			{Round: 4, Kind: lab.Reshard}, {Round: 5, Kind: lab.Up, Node: "a"},
		},
	})
	end, err := run.End.Snapshot()
	require.NoError(t, err)
	assert.Empty(t, end.Waiting)
	assert.Equal(t, []uint32{0, 0, 0, 0}, end.Owners)
}

func TestReshardBeforeOtherTypesHaveTraffic(t *testing.T) {
	other := lab.OtherType{Name: "cart", Shards: 2, Callers: sticky(2),
		Workload: func(int) (_, _ pluginapi.ShardLoads) { return sized(2), sized(2) }}
	run := (&scripted{}).play(t, lab.NewCluster(2, 2).Even(), sized(2), lab.Options{
		Rounds: 2, Events: []lab.Event{{Round: 1, Kind: lab.Reshard}},
		Service: &lab.Service{Rate: 1000, Callers: sticky(2), Others: []lab.OtherType{other}},
	})
	assert.Equal(t, "b", run.End.Owner(3))
}
