package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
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
