package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func (g *group) require(t sharding.TypeName, selector string) Answer {
	return g.ask(SetRule{protocol.SetRule{Type: t, Rule: protocol.RuleRequire, Selectors: []string{selector}}})
}

// requireSurvivesASnapshot checks that a server that starts from a snapshot sees the same rules and members.
func requireSurvivesASnapshot(t *testing.T, s *metadata.State) {
	t.Helper()
	restored := NewState(Mutations{})
	require.NoError(t, restored.Restore(snapshotOf(t, s)))
	for _, name := range s.Types() {
		require.Equal(t, s.Rules(name), restored.Rules(name))
	}
	require.Equal(t, s.Members(), restored.Members())
}

func TestAFollowerInheritsRequire(t *testing.T) {
	g := newGroup(t, 1, func(g *group) { g.region.Require = "zone!=u" }, "a", "b", "u")
	require.Empty(t, g.ask(DrainNode{Node: "b", On: true}).Code)
	g.settle()
	assert.Empty(t, g.followerReplicas("u"))
	status := g.m.State().Rules("f")
	assert.Equal(t, []sharding.NodeID{"a"}, status.Hosts)
	assert.Empty(t, status.Require, "it has no rule of its own")
	requireSurvivesASnapshot(t, g.m.State())

	require.Empty(t, g.colocate("f").Code)
	assert.Zero(t, g.m.State().Rules("f"))
}

func TestAFollowerLeavesWithItsLeadingType(t *testing.T) {
	g := newGroup(t, 1, nil, "a", "b", "u")
	require.Empty(t, g.ask(PinShard{Type: "f", Shard: 0, Node: "u"}).Code)
	g.settle()
	require.Empty(t, g.require("t", "zone!=u").Code)
	g.settle()
	assert.Empty(t, g.followerReplicas("u"))

	require.Empty(t, g.require("f", "name").Code)
	assert.Len(t, g.m.State().Rules("f").Hosts, 3, "its own rule replaces the inherited one")
	plan, _ := g.m.State().PlanRule(&protocol.SetRule{Type: "f", Rule: protocol.RuleRequire})
	assert.Len(t, plan.Hosts, 2)
	require.Empty(t, g.require("f", "").Code)
	assert.Len(t, g.m.State().Rules("f").Hosts, 2)
}

// Only node u hosts the follower.
func TestInheritanceDoesNotStopAFollower(t *testing.T) {
	g := newGroup(t, 0, nil, "u")
	g.follower.Hosts = false
	g.register(who("a"))
	g.settle()
	assert.Equal(t, CodeConflict, g.require("t", "zone!=u").Code)
}

func TestAFollowerOfUnallocatedShardsIsRebalanced(t *testing.T) {
	g := newGroup(t, 0, func(g *group) { g.region.Place, g.follower.ColocateWith = "", "" }, "a")
	require.Empty(t, g.colocate("f", "t").Code)
	g.register(who("b"))
	g.settle()
	require.True(t, g.shards()[0].Owner.IsZero())
	assert.Len(t, g.followerReplicas("b"), 6)
}

func TestAStoppedNodeStillViolatesRequire(t *testing.T) {
	k := newRuled(t, 1, "region=eu", nil, "a", "b")
	k.kill("b")
	assert.Empty(t, k.m.State().Rules("t").Violations)
	plan, _ := k.m.State().PlanRule(&protocol.SetRule{
		Type: "t", Rule: protocol.RuleRequire, Selectors: []string{"name=a"}, Force: true,
	})
	assert.Len(t, plan.Violations, 1)

	k = newRuled(t, 0, "region=eu", nil, "a", "b")
	k.kill("b")
	k.restart("b", "us")
	running := k.m.State().Rules("t").Violations
	require.Len(t, running, 1)
	k.kill("b")
	assert.Equal(t, running, k.m.State().Rules("t").Violations)
	requireSurvivesASnapshot(t, k.m.State())
	k.restart("b", "eu")
	assert.Empty(t, k.m.State().Rules("t").Violations)
}

func TestAKeyMayHaveAPrefix(t *testing.T) {
	const rule = "!karpenter.sh/capacity-type"
	k := &ruled{keepers: newKeepers(t, 12, 0, "a")}
	k.region.Require = rule
	k.register(who("b"), "eu")
	assert.Equal(t, rule, k.m.State().Rules("t").Require)
	assert.Empty(t, k.set(protocol.RulePrefer, false, rule).Code)
	requireSurvivesASnapshot(t, k.m.State())
}
