package harness_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/pluginapi"
)

func snapshotOf(t *testing.T, c *harness.Cluster) *pluginapi.Snapshot {
	s, err := c.Snapshot()
	require.NoError(t, err)
	return s
}

// Replicas and smoothed load survive a join, a removal and the way through JSON.
func TestClusterKeepsReplicasAndSmoothedLoad(t *testing.T) {
	const none = pluginapi.NoOwner
	k := pluginapi.Known
	load := pluginapi.NodeLoad{RateFast: k(1), RateSlow: k(2), Work: k(3), OtherRate: k(4), OtherBytes: k(5)}
	c := harness.NewCluster(5, 2).AllOn("a").Standby("b", 0).Standby2("c", 0).Joining("d", 1).Joining("c", 1).
		Joining("e", 1).RateFast(6).RateSlow(7).Work(8).Age(9, 1).Load(load, "a").Join("aa").Remove("e")
	text, err := json.Marshal(c.Clone())
	require.NoError(t, err)
	file, err := snapshotfile.Parse(text)
	require.NoError(t, err)
	s := file.Snapshot
	require.Equal(t, []uint32{3, none}, s.Standby2)
	require.Equal(t, []pluginapi.Pin{{Shard: 1, Node: 4}, {Shard: 1, Node: 3}}, s.Joining)
	require.Equal(t, pluginapi.ShardLoads{RateFast: []uint32{6, 6}, RateSlow: []uint32{7, 7}, Work: []uint32{8, 8},
		Age: []uint32{pluginapi.UnknownLoad, 9}}, s.Load)
	require.Equal(t, load, s.Nodes[0].Load)
}

func TestStandbyMoves(t *testing.T) {
	s := harness.Native(t, "mine", funcs{rebalance: func(*pluginapi.Snapshot) (pluginapi.Plan, error) {
		return pluginapi.Plan{Standbys: []pluginapi.StandbyMove{{Shard: 0, From: 2, To: 3}}}, nil
	}})
	c := harness.NewCluster(4, 1).AllOn("a").Standby("b", 0).Standby2("c", 0)
	harness.StandbyMoves(t, s, c, harness.Move{Shard: 0, From: "c", To: "d"})
	text, failed := record(t, func(t testing.TB) { harness.StandbyMoves(t, s, c) })
	require.True(t, failed)
	require.Contains(t, text, "moves: none; standbys: 0 c→d")
	require.Contains(t, text, "  standbys: 0 on b, 0 on c\n")
	text, _ = record(t, func(t testing.TB) { harness.StandbyMoves(t, s, c.Clone().Joining("d", 0)) })
	require.Contains(t, text, "expected: a candidate that has no replica of shard 0 yet")
}

func TestAfterPlacesStandbys(t *testing.T) {
	const none = pluginapi.NoOwner
	c := harness.NewCluster(4, 4).Own("a", 0, 1).Standby("b", 0, 1).Standby2("c", 0)
	s := snapshotOf(t, c.After(&lab.Answer{Standbys: []harness.Move{
		{Shard: 0, From: "c", To: "d"}, {Shard: 1, From: "b", To: "c"}}}))
	require.Equal(t, [][]uint32{{1, 2, none, none}, {3, none, none, none}}, [][]uint32{s.Standby, s.Standby2})

	// Shard 1 has a standby already, and shard 3 no home.
	s = snapshotOf(t, c.After(&lab.Answer{Homes: []harness.Home{{Shard: 2, Node: "a"}}, Standbys: []harness.Move{
		{Shard: 1, To: "d"}, {Shard: 2, To: "d"}, {Shard: 2, To: "c"}, {Shard: 3, To: "d"}}}))
	require.Equal(t, [][]uint32{{1, 1, 3, none}, {2, none, 2, none}}, [][]uint32{s.Standby, s.Standby2})
}

// The simulator carries out standby moves and counts their bytes, and a standby that goes back and forth is a cycle.
func TestSimulationMovesStandbys(t *testing.T) {
	s := harness.Native(t, "restless", funcs{rebalance: func(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
		from := int(s.Standby[0])
		return pluginapi.Plan{Standbys: []pluginapi.StandbyMove{{Shard: 0, From: from, To: 3 - from}}}, nil
	}})
	c := harness.NewCluster(3, 1).AllOn("a").Standby("b", 0)
	run := harness.Simulate(t, s, c, lab.Options{Rounds: 6})
	require.Equal(t, -1, run.Settled)
	require.Equal(t, []lab.Cycle{{From: 0, Length: 2}}, run.Cycles)
	require.Contains(t, run.Trail()[1], "standbys: 0 c→b")

	load := pluginapi.ShardLoads{Bytes: []uint64{70}}
	run = harness.Simulate(t, s, c, lab.Options{Rounds: 1,
		Workload: func(int) (_, _ pluginapi.ShardLoads) { return load, load }})
	require.EqualValues(t, 70, run.Rounds[0].Load.Copied)
}

func TestSecondStandbyTakesThePlaceOfTheFirst(t *testing.T) {
	s := snapshotOf(t, harness.NewCluster(3, 1).AllOn("a").Standby("c", 0).Standby2("b", 0).Remove("c"))
	require.Equal(t, [][]uint32{{1}, {pluginapi.NoOwner}}, [][]uint32{s.Standby, s.Standby2})
}
