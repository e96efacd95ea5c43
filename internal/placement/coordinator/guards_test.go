package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Each test here fails if one guard of the scheduler's table is disabled.

// The log lets a shard leave a draining node during a split, so only the guard split holds this pin back.
func TestAPinWaitsForASplit(t *testing.T) {
	k := newSplittable(t)
	k.reshard(4)
	k.advance(2, protocol.SplitSwitched, protocol.SplitLive)
	owner, other := k.shards()[0].Owner, k.shards()[1].Owner
	require.Empty(t, k.ask(PinShard{Type: "t", Node: other.Node}).Code)
	require.Empty(t, k.ask(DrainNode{Node: owner.Node, On: true}).Code)
	require.Zero(t, k.shards()[0].Target)

	k.ask(DrainNode{Node: owner.Node})
	k.advance(2, protocol.SplitCleaned)
	k.finishDoubling()
	k.pass(time.Minute)
	k.settle()
	assert.Equal(t, other, k.shards()[0].Owner)
}

func TestPreferTakesNothingThatAForbiddenNodeKeeps(t *testing.T) {
	k := newRuled(t, 0, "region=eu", nil, "a", "b", "c")
	k.kill("b")
	k.restart("b", "")
	require.Empty(t, k.set(protocol.RulePrefer, false, "zone=a").Code)
	k.at = k.at.Add(3 * time.Minute)
	k.settle()
	k.requireHolds("c", 0, 0)
	k.requireHolds("b", 4, 4)
}

func TestNoShardReturnsToALessPreferredNode(t *testing.T) {
	k := newRuled(t, 1, "", nil, "a", "b")
	k.kill("a")
	require.True(t, slices.ContainsFunc(k.shards(), func(s protocol.ShardRecord) bool {
		return s.Copies.Preferred == diskOf("a")
	}))
	require.Empty(t, k.set(protocol.RulePrefer, false, "zone=b").Code)
	k.moves = 0
	k.restart("a", "eu")
	k.requireHolds("b", 12, 12)
	assert.Zero(t, k.moves, "prefer would only move them back")
}

// The rule is set while the follower's strategy plans, so its input does not show the shards as pinned.
func TestAPlanDoesNotMoveAShardThatHasBegunToFollow(t *testing.T) {
	g := newGroup(t, 0, func(g *group) { g.follower.ColocateWith, g.follower.Strategy.MovesPass = "", 10 }, "a", "b")
	g.at = g.at.Add(time.Minute)
	asks := of[AskStrategy](g.commit(g.step(Ticked{Wall: 1})))
	k := slices.IndexFunc(asks, func(a AskStrategy) bool { return a.Type == "f" })
	require.GreaterOrEqual(t, k, 0)
	require.Empty(t, g.colocate("f", "t").Code)

	leading := g.shards()
	i := slices.IndexFunc(g.m.State().Shards("f"), func(s protocol.ShardRecord) bool {
		return s.Owner == leading[int(s.Shard)%len(leading)].Owner
	})
	require.GreaterOrEqual(t, i, 0)
	away := pluginapi.Move{Shard: uint32(i), Target: 1 - int(asks[k].Input.Owners[i])}
	g.do(StrategyAnswered{Ask: asks[k].Ask, Plan: pluginapi.Plan{Moves: []pluginapi.Move{away}}})
	require.Zero(t, g.m.State().Shards("f")[i].Target)
	assert.Contains(t, g.m.Obstacles("f", sharding.ShardID(i)).Blocked, "follows its leading shard")
}
