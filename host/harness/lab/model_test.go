package lab_test

import (
	"slices"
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

func TestUnreachableNodeHasItsLastReportUntilAnElection(t *testing.T) {
	load, s := pluginapi.ShardLoads{Bytes: []uint64{100, 100}, Rate: []uint32{5, 5}}, &scripted{}
	first := s.play(t, lab.NewCluster(2, 2).Even(), load, lab.Options{
		Rounds: 2, Events: []lab.Event{{Round: 2, Kind: lab.Unreachable, Node: "b"}},
	})
	s.play(t, first.End, load, lab.Options{Rounds: 6, Events: []lab.Event{
		{Round: 3, Kind: lab.Elect}, {Round: 5, Kind: lab.Up, Node: "b"},
	}})
	var reported []bool
	for _, in := range s.rebalanced {
		assert.True(t, in.Nodes[1].Load.Shards.Known)
		reported = append(reported, in.Nodes[1].Load.Rate.Known)
	}
	assert.Equal(t, []bool{true, true, true, true, false, true, true}, reported) // an election takes a round
}

func TestFullDiskFollowsItsShards(t *testing.T) {
	s := &scripted{moves: map[int][]pluginapi.Move{1: {{Shard: 0, Target: 1}}}}
	load := pluginapi.ShardLoads{Bytes: slices.Repeat([]uint64{49e9}, 4)}
	s.play(t, lab.NewCluster(2, 4).Even(), load, lab.Options{Rounds: 2, Settle: &lab.Settle{FullDisks: []string{"a"}}})
	assert.Equal(t, pluginapi.Known(980), s.rebalanced[0].Nodes[0].Load.Disk)
	assert.Equal(t, pluginapi.Known(250), s.rebalanced[0].Nodes[1].Load.Disk)
	assert.Equal(t, pluginapi.Known(51e9), s.rebalanced[1].Nodes[0].Load.DiskFree)
}

// releasing stops shard 0 in its first plan, and declines it until it has rebalanced once more.
type releasing struct{}

func (releasing) Rebalance(s *pluginapi.Snapshot) (plan pluginapi.Plan, _ error) {
	if len(s.Memo) == 0 && s.MaxShards == 7 {
		plan.Moves = []pluginapi.Move{{Shard: 0, Target: pluginapi.NoTarget}}
	}
	plan.Memo = append(slices.Clone(s.Memo), 0)
	return plan, nil
}

func (releasing) Allocate(s *pluginapi.Snapshot, _ []uint32) (pluginapi.Homes, error) {
	if len(s.Memo) < 2 {
		return pluginapi.Homes{Nodes: []int{pluginapi.NoTarget}}, nil
	}
	return pluginapi.Homes{Nodes: []int{1}}, nil
}

func TestOnlyAStoppableShardWaitsWithoutAnOwner(t *testing.T) {
	s := lab.Native("releasing", releasing{})
	owner := func(c *lab.Cluster, rounds int) string {
		run, err := lab.Simulate(t.Context(), s, c.MaxShards(7), lab.Options{Rounds: rounds})
		require.NoError(t, err)
		return run.End.Owner(0)
	}
	assert.Equal(t, "a", owner(lab.NewCluster(2, 2).Even(), 1))
	assert.Empty(t, owner(lab.NewCluster(2, 2).Even().Stoppable(), 1))
	assert.Equal(t, "b", owner(lab.NewCluster(2, 2).Even().Stoppable(), 4))

	_, err := lab.Simulate(t.Context(), s, lab.NewCluster(2, 2).Even().Stoppable().Standby(""), lab.Options{Rounds: 1})
	assert.ErrorContains(t, err, "not stoppable")
}
