package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// The leading type's strategy declines shard 0, and allocates another shard every second.
func TestAFollowerDoesNotWaitForADeclinedLeadingShard(t *testing.T) {
	g := newGroup(t, 0, func(g *group) { g.region.Place, g.follower.Place = "", "" }, "a", "b")
	do := func(ev Event) {
		for asks := of[AskStrategy](g.commit(g.step(ev))); len(asks) > 0; {
			ask := asks[0]
			reply := StrategyAnswered{Ask: ask.Ask}
			for _, shard := range ask.Shards {
				node := 0
				if ask.Type == "t" && shard == 0 {
					node = pluginapi.NoTarget
				}
				reply.Homes.Nodes = append(reply.Homes.Nodes, node)
			}
			asks = append(asks[1:], of[AskStrategy](g.commit(g.step(reply)))...)
		}
	}
	do(Received{who("a"), &protocol.GetShardHome{Type: "f", Shards: []sharding.ShardID{0}}})
	for shard := range sharding.ShardID(4) {
		g.at = g.at.Add(time.Second)
		do(Received{who("a"), &protocol.GetShardHome{Type: "t", Shards: []sharding.ShardID{1 + shard}}})
		do(Ticked{Wall: 1})
	}
	require.True(t, g.shards()[0].Owner.IsZero())
	assert.False(t, g.m.State().Shards("f")[0].Owner.IsZero())
}

// reportSizes gives each shard of the follower 1 GiB.
func (g *group) reportSizes(nodes ...string) {
	for _, node := range nodes {
		load := &protocol.NodeLoad{State: &protocol.StateLoad{}}
		for _, s := range g.m.State().Shards("f") {
			load.State.Shards = append(load.State.Shards,
				protocol.ShardStateLoad{Type: "f", Shard: s.Shard, Bytes: 1 << 30})
		}
		g.do(Received{who(node), &protocol.Renew{Load: load}})
	}
}

func TestFollowingStaysWithinTheCopyBudget(t *testing.T) {
	nodes := []string{"a", "b", "c", "d", "e"}
	for standby := range uint8(2) {
		g := newGroup(t, standby, func(g *group) { g.follower.ColocateWith = "" }, nodes...)
		g.m.schedulers.CopyBudget, g.copies = 10, 0 // 1.2 copies an hour
		g.reportSizes(nodes...)
		require.Empty(t, g.colocate("f", "t").Code)
		g.settle()
		assert.Equal(t, 2, g.copies)
		for range 30 {
			g.at = g.at.Add(time.Hour)
			for _, node := range nodes {
				g.do(Received{who(node), &protocol.Renew{}})
			}
			g.reportSizes(nodes...)
			g.settle()
		}
		g.requireTogether()
	}
}

func TestShardsThatCannotFollowAreRebalanced(t *testing.T) {
	g := newGroup(t, 0, func(g *group) {
		g.region.Require, g.follower.Require = "zone!=b", "zone!=u"
	}, "a", "u")
	g.register(who("b"))
	g.settle()
	owned := map[sharding.NodeID]int{}
	for i, s := range g.m.State().Shards("f") {
		if with := g.shards()[i%6].Owner; with.Node != "u" {
			assert.Equal(t, with, s.Owner)
			assert.EqualValues(t, 1, s.Epoch, "shard %d has not moved", i)
		}
		owned[s.Owner.Node]++
	}
	assert.Equal(t, map[sharding.NodeID]int{"a": 6, "b": 6}, owned)
}

// reportSpace has a node report its free space above the 4 GiB that optional copies leave.
func (g *group) reportSpace(node string, gib float64) {
	load := &protocol.NodeLoad{
		State: &protocol.StateLoad{}, Disk: new(uint64(990)), DiskFree: new(uint64((4 + gib) * (1 << 30))),
	}
	for _, s := range g.m.State().Shards("f") {
		load.State.Shards = append(load.State.Shards,
			protocol.ShardStateLoad{Type: "f", Shard: s.Shard, Bytes: 1 << 30})
	}
	g.do(Received{who(node), &protocol.Renew{Load: load}})
}

// followerReplicas returns the shards of the follower that have a replica on a node, or are being copied there.
func (g *group) followerReplicas(node sharding.NodeID) (shards []sharding.ShardID) {
	for _, s := range g.m.State().Shards("f") {
		if s.Owner.Node == node || s.Copies.Has(diskOf(node)) || s.Copies.Joiner() == diskOf(node) {
			shards = append(shards, s.Shard)
		}
	}
	return shards
}

// newApartGroup has replicas of all leading shards on node a, and none of the follower. It is paused.
func newApartGroup(t *testing.T, standby uint8) *group {
	g := newGroup(t, standby, nil, "a", "b", "c")
	for i := range sharding.ShardID(6) {
		g.ask(PinShard{Type: "t", Shard: i, Node: "a"})
	}
	require.Empty(t, g.ask(DrainType{Node: "a", Type: "f", On: true}).Code)
	g.settle()
	for i := range sharding.ShardID(6 * standby) { // so that a has the standbys instead
		g.ask(PinShard{Type: "t", Shard: i, Node: g.m.state.NodeOfStore(g.shards()[i].Copies.Standby)})
	}
	g.settle()
	g.ask(Pause{On: true})
	g.ask(DrainType{Node: "a", Type: "f"})
	g.reportSizes("b", "c")
	require.Empty(t, g.followerReplicas("a"))
	return g
}

func TestFollowingDoesNotFillADisk(t *testing.T) {
	for standby := range uint8(2) {
		g := newApartGroup(t, standby)
		g.reportSpace("a", 2.5)
		g.ask(Pause{})
		for range 5 {
			g.at = g.at.Add(3 * time.Second)
			g.do(Ticked{Wall: 1})
		}
		assert.Len(t, g.followerReplicas("a"), 2, "copies in progress count")
		g.reportSpace("a", 0.5)
		g.settle()
		assert.Len(t, g.followerReplicas("a"), 2)
		g.reportSpace("a", 100)
		g.settle()
		g.requireTogether()
	}
}

func TestADrainDoesNotFollowToAFullDisk(t *testing.T) {
	g := newApartGroup(t, 0)
	g.reportSpace("a", 0.5)
	require.NotEmpty(t, g.followerReplicas("b"))
	drain := g.commit(g.step(Requested{ID: 1, Request: DrainNode{Node: "b", On: true}}))
	assert.Empty(t, g.followerReplicas("a"), "its own strategy chooses")
	g.answer(drain)
	g.settle()
	assert.Empty(t, g.followerReplicas("b"))
}

func TestTheShardsOfOtherTypesCauseNoRebalanceOfAFollower(t *testing.T) {
	g := newGroup(t, 0, nil, "a", "b")
	other := g.region
	other.Type = "other"
	g.do(Received{who("u"), &protocol.Register{
		Count: &protocol.StoreCount{}, Regions: []protocol.RegionInfo{other},
		Info: protocol.NodeInfo{Store: diskOf("u"), MaxWire: protocol.Version},
	}})
	g.settle()
	require.Equal(t, who("u"), g.m.State().Shards("other")[0].Owner)
	var asked []sharding.TypeName
	for range 10 {
		g.at = g.at.Add(3 * time.Second)
		for _, ask := range of[AskStrategy](g.do(Ticked{Wall: 1})) {
			asked = append(asked, ask.Type)
		}
	}
	require.Contains(t, asked, sharding.TypeName("t"))
	assert.NotContains(t, asked, sharding.TypeName("f"))
}

// The new strategy is asked about the shards that cannot follow, and moves none.
func TestFollowingDoesNotFillADiskAfterASwap(t *testing.T) {
	g := newGroup(t, 0, func(g *group) { g.follower.Require = "zone!=u" }, "a", "b", "u")
	require.Empty(t, g.ask(DrainType{Node: "a", Type: "f", On: true}).Code)
	g.settle()
	g.m.schedulers.RebalanceInterval = time.Minute
	g.reportSizes("b")
	g.reportSpace("a", 0.5)
	for i, s := range g.m.State().Shards("f") {
		if g.shards()[i%6].Owner.Node == "u" {
			g.ask(PinShard{Type: "f", Shard: s.Shard, Node: "b"})
		}
	}
	g.ask(DrainType{Node: "a", Type: "f"})
	for round := range 6 {
		if round == 3 {
			require.Empty(t, g.ask(SwapStrategy{Type: "f", Spec: specOf("fill")}).Code)
		}
		g.at = g.at.Add(3 * time.Second)
		g.do(Ticked{Wall: 1})
		require.Empty(t, g.followerReplicas("a"), "round %d", round)
	}
}
