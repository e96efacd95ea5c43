package policy_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
)

type roomForTwo struct{ policy.Strategy[roomForTwo] }

func (roomForTwo) Policy(*policy.Config) policy.Policy {
	return policy.Policy{Limit: []policy.Limit{{Of: "cost", Most: policy.Each(25), Hard: true}}}
}

// A new shard counts as the mean of the two that run, so it does not fit. The waiting ones need no room.
func TestWaitingShardsAreInNoMeanOrGoal(t *testing.T) {
	const none = pluginapi.NoOwner
	s := &pluginapi.Snapshot{
		Nodes: []pluginapi.Node{{Name: "a"}}, Candidates: []int{0},
		Owners: []uint32{0, 0, none, none, none, none}, Waiting: []uint32{3, 4, 5},
	}
	s.Load.Metrics = []pluginapi.ShardMetric{{Name: "cost", Values: []uint32{10, 10, pluginapi.UnknownLoad, 0, 0, 0}}}
	homes, err := roomForTwo{}.Allocate(s, []uint32{2})
	require.NoError(t, err)
	require.Equal(t, []int{pluginapi.NoTarget}, homes.Nodes)
	s.Load.Metrics[0].Values[0] = 20 // the node is over its limit, so not even a load of 0 fits
	goal, err := roomForTwo{}.Goal(s)
	require.NoError(t, err)
	require.Equal(t, []uint32{2}, goal.Unplaceable)
}
