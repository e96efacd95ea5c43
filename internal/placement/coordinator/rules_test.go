package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// ruled is a cluster with rules in its files. A node's tag "region" is "us" if its name begins with u, and "eu"
// otherwise.
type ruled struct {
	*keepers
	restarts int
}

func newRuled(t *testing.T, standby uint8, rule string, prefer []string, nodes ...string) *ruled {
	k := &ruled{keepers: newKeepers(t, 12, standby)}
	k.region.Require, k.region.Prefer = rule, prefer
	for _, n := range nodes {
		k.register(who(n), map[bool]string{true: "us", false: "eu"}[n[0] == 'u'])
	}
	k.settle()
	return k
}

func (k *ruled) register(m sharding.Member, region string) {
	k.do(Received{m, &protocol.Register{
		Count: &protocol.StoreCount{}, Regions: []protocol.RegionInfo{k.region},
		Info: protocol.NodeInfo{
			Zone: string(m.Node[:1]), Store: diskOf(m.Node), MaxWire: protocol.Version,
			Tags: map[string]string{"region": region},
		},
	}})
}

func (k *ruled) kill(node sharding.NodeID) {
	k.do(Received{k.m.state.MemberAt(k.m.state.Newest(node)), &protocol.Stopping{}})
}

func (k *ruled) restart(node sharding.NodeID, region string) {
	k.restarts++
	k.register(sharding.Member{Node: node, Incarnation: inc(100 + k.restarts)}, region)
	k.settle()
}

func (k *ruled) set(rule string, force bool, selectors ...string) Answer {
	return k.ask(SetRule{protocol.SetRule{Type: "t", Rule: rule, Selectors: selectors, Force: force}})
}

func (k *ruled) holds(node sharding.NodeID) (owned, replicas int) {
	for _, s := range k.shards() {
		if s.Owner.Node == node {
			owned++
		}
		if s.Owner.Node == node || s.Copies.Has(diskOf(node)) || s.Copies.Joiner() == diskOf(node) {
			replicas++
		}
	}
	return owned, replicas
}

func (k *ruled) requireHolds(node sharding.NodeID, owned, replicas int) {
	k.Helper()
	o, r := k.holds(node)
	require.Equal(k, [2]int{owned, replicas}, [2]int{o, r}, "owners and replicas on node %s", node)
}

func TestRequireLeavesShardsUnderReplicatedAndDrainsBlocked(t *testing.T) {
	k := newRuled(t, 1, "region=eu", nil, "a", "b", "u")
	k.requireHolds("u", 0, 0)
	assert.Equal(t, CodeRefused, k.ask(PinShard{Type: "t", Node: "u"}).Code)
	assert.Equal(t, CodeRefused, k.ask(MoveShard{Type: "t", To: "u"}).Code)

	k.kill("b")
	for _, s := range k.shards() {
		k.do(request(s, diskOf("a")))
	}
	k.at = k.at.Add(5 * time.Minute)
	k.settle()
	assert.Contains(t, k.m.Obstacles("t", 0).Blocked, "region=eu")
	k.ask(DrainNode{Node: "a", On: true})
	k.settle()
	k.requireHolds("a", 12, 12)
	k.requireHolds("u", 0, 0)
	assert.Contains(t, k.m.Obstacles("t", 0).Blocked, "cannot leave node a")
}

func TestRequireLeavesShardsUnallocated(t *testing.T) {
	k := newRuled(t, 0, "region=eu", nil, "u")
	k.requireHolds("u", 0, 0)
	assert.Contains(t, k.m.Obstacles("t", 0).Blocked, "region=eu")
	k.restart("a", "eu")
	k.requireHolds("a", 12, 12)
}

func TestSettingRequireMovesReplicasOnlyToReplacements(t *testing.T) {
	k := newRuled(t, 1, "", nil, "a", "u")
	require.Empty(t, k.ask(PinShard{Type: "t", Node: "u"}).Code)
	k.settle()
	plan, _ := k.m.State().PlanRule(&protocol.SetRule{
		Type: "t", Rule: protocol.RuleRequire, Selectors: []string{"region=eu"}, Force: true,
	})
	owned, _ := k.holds("u")
	assert.Equal(t, []metadata.RuleViolation{{Node: "u", Shards: owned, Standbys: 12 - owned, Pins: 1, Draining: true}},
		plan.Violations)

	assert.Equal(t, CodeConflict, k.set(protocol.RuleRequire, false, "region=eu").Code, "too few hosts")
	assert.Equal(t, CodeRefused, k.set(protocol.RuleRequire, true, "region in eu").Code)
	require.Empty(t, k.set(protocol.RuleRequire, true, "region = eu").Code)
	k.settle()
	k.requireHolds("u", 0, 12)
	assert.Contains(t, k.m.Obstacles("t", 0).Violation, "pin is ignored")

	k.restart("b", "eu")
	k.requireHolds("u", 0, 0)
	assert.Equal(t, []metadata.RuleViolation{{Node: "u", Pins: 1, Draining: true}}, k.m.State().Rules("t").Violations)

	snapshot, err := k.m.Snapshot()
	require.NoError(t, err)
	restored := NewState(Mutations{})
	require.NoError(t, restored.Restore(snapshot))
	assert.Equal(t, k.m.State().Rules("t"), restored.Rules("t"))
}

func TestALostTagMovesNothingUntilItIsConfirmed(t *testing.T) {
	k := newRuled(t, 0, "region=eu", nil, "a", "b", "c")
	require.Empty(t, k.set(protocol.RuleRequire, false, "region=eu").Code)
	k.kill("b")
	k.restart("b", "")
	k.requireHolds("b", 4, 4)
	assert.Equal(t, []metadata.RuleViolation{{Node: "b", Shards: 4}}, k.m.State().Rules("t").Violations)

	require.Empty(t, k.set(protocol.RuleRequire, false, "region=eu").Code)
	k.settle()
	k.requireHolds("b", 0, 0)
}

func TestAForbiddenReplicaInheritsOnlyToCopyTheShardAway(t *testing.T) {
	k := newRuled(t, 1, "", nil, "a", "u")
	for i := range k.shards() {
		k.ask(PinShard{Type: "t", Shard: sharding.ShardID(i), Node: "a"})
	}
	k.settle()
	for i := range k.shards() {
		k.ask(PinShard{Type: "t", Shard: sharding.ShardID(i)})
	}
	k.region.Require = "region=eu"
	k.restart("b", "eu")
	k.requireHolds("u", 0, 12)
	k.ask(Pause{On: true})
	k.kill("a")
	k.settle()
	k.requireHolds("b", 12, 12)
}

func TestOnlyTheFirstFileSetsARule(t *testing.T) {
	k := newRuled(t, 0, "region=eu", nil, "a")
	k.region.Require, k.region.Prefer = "region=us", []string{"zone = b"}
	k.restart("b", "eu")
	status := k.m.State().Rules("t")
	assert.Equal(t, "region=eu", status.Require)
	assert.Equal(t, []string{"zone=b"}, status.Prefer)

	require.Empty(t, k.set(protocol.RuleRequire, false).Code)
	k.restart("c", "eu")
	assert.Empty(t, k.m.State().Rules("t").Require)
}

func TestFailoverFollowsPrefer(t *testing.T) {
	k := newRuled(t, 2, "", []string{"zone=c", "zone=b"}, "a", "b", "c")
	k.requireHolds("c", 12, 12)
	k.kill("c")
	k.requireHolds("b", 12, 12)
	k.restart("c", "eu")
	k.requireHolds("c", 12, 12)

	k.ask(Pause{On: true})
	require.Empty(t, k.ask(PinShard{Type: "t", Node: "b"}).Code)
	require.Empty(t, k.set(protocol.RulePrefer, false, "zone=a").Code)
	k.settle()
	k.requireHolds("a", 0, 12)
	k.ask(Pause{})
	k.settle()
	k.requireHolds("a", 11, 12)
	k.requireHolds("b", 1, 12)
}

func TestAReturnByCopyWaitsForStableCandidates(t *testing.T) {
	k := newRuled(t, 0, "", []string{"zone=a"}, "b")
	k.restart("a", "eu")
	k.requireHolds("a", 0, 0)
	assert.Contains(t, k.m.Obstacles("t", 0).Blocked, "replace_after")
	k.at = k.at.Add(2 * time.Minute)
	k.settle()
	k.requireHolds("a", 12, 12)
}

func TestPreferDoesNotMoveATypeInMemory(t *testing.T) {
	k := &ruled{keepers: newKeepers(t, 12, 0)}
	k.region.Persistence, k.region.Strategy, k.region.Prefer = "", protocol.StrategySpec{}, []string{"zone=a"}
	k.restart("b", "eu")
	k.restart("a", "eu")
	k.at = k.at.Add(5 * time.Minute)
	k.settle()
	k.requireHolds("b", 12, 12)
}

func TestASplitsChildGetsItsParentsStandbys(t *testing.T) {
	k := newKeepers(t, 12, 1, "a", "b", "c", "d", "e")
	require.Empty(t, k.ask(Reshard{Type: "t"}).Code)
	shards := k.shards()
	for i, child := range shards[12:] {
		assert.Equal(t, shards[i].Copies.Standby, child.Copies.Standby, "shard %d", child.Shard)
	}
}

func TestExplainNamesAMissingRole(t *testing.T) {
	k := newRuled(t, 0, "", nil, "a")
	k.kill("a")
	k.region.Hosts, k.region.Role = false, "eu"
	k.restart("a", "eu")
	assert.Equal(t, "eu", k.m.Obstacles("t", 0).MissingRole)
}

func TestAPinToAnAbsentNodeKeepsNoShardOnAForbiddenOne(t *testing.T) {
	k := newRuled(t, 1, "", nil, "a", "u")
	for i := range k.shards() {
		k.ask(PinShard{Type: "t", Shard: sharding.ShardID(i), Node: "a"})
	}
	k.settle()
	k.region.Require = "region=eu"
	k.restart("b", "eu")
	k.requireHolds("u", 0, 12)
	k.kill("a")
	k.settle()
	k.requireHolds("b", 12, 12)
}

func TestAForbiddenReplicaTakesOverIfNoPermittedNodeCanServe(t *testing.T) {
	faults := map[string]func(*ruled){
		"service": func(k *ruled) { k.report(5*time.Second, "a") },
		"partition": func(k *ruled) {
			k.observe(5*time.Second, func(node sharding.NodeID, r *protocol.HealthReport) {
				r.Links = []protocol.LinkReport{{Peer: who("a"), Silent: node != "a"}}
			})
		},
	}
	for name, fault := range faults {
		for _, rule := range []string{"region=eu", "region=nowhere"} {
			t.Run(name+"/"+rule, func(t *testing.T) {
				k := newRuled(t, 1, "", nil, "a", "u1", "u2", "u3")
				k.region.Require = rule
				if rule != "region=eu" { // the only node that matches is lost
					k.restart("v", "nowhere")
					k.kill("v")
				}
				k.restart("u4", "us")
				require.Contains(t, k.ownerNames(), sharding.NodeID("a"))
				fault(k)
				fault(k)
				for _, s := range k.shards() {
					assert.Equal(t, protocol.Homed, s.State, "shard %d", s.Shard)
					assert.NotEqual(t, who("a"), s.Owner, "shard %d", s.Shard)
					assert.NotEqual(t, who("a"), s.Target, "shard %d", s.Shard)
				}
				k.requireHolds("u4", 0, 0)

				if k.report(20 * time.Second); rule == "region=eu" {
					k.settle()
					assert.Contains(t, k.ownerNames(), sharding.NodeID("a"), "it has recovered")
				}
			})
		}
	}
}

// inheritAll leaves the forbidden node u with every shard, and the permitted node b ready to get them.
func inheritAll(t *testing.T) *ruled {
	k := newRuled(t, 1, "", nil, "a", "u")
	for i := range k.shards() {
		k.ask(PinShard{Type: "t", Shard: sharding.ShardID(i), Node: "a"})
	}
	k.settle()
	k.region.Require = "region=eu"
	k.restart("b", "eu")
	k.kill("a")
	k.requireHolds("u", 12, 12)
	return k
}

func TestAnInheritedShardLeavesAfterAFailedCopy(t *testing.T) {
	k := inheritAll(t)
	for _, s := range k.shards() {
		require.Equal(t, diskOf("b"), s.Copies.Target)
		assert.Contains(t, k.m.Obstacles("t", s.Shard).Violation, "being moved away")
		require.Empty(t, k.ask(MoveShard{Type: "t", Shard: s.Shard, To: "u"}).Code)
	}
	for range 3 {
		k.at = k.at.Add(5 * time.Minute)
		k.settle()
	}
	k.requireHolds("b", 12, 12)
}

func TestAFailoverBeforeARuleConfirmsNothing(t *testing.T) {
	k := newRuled(t, 1, "", nil, "a", "u")
	k.ask(Pause{On: true})
	k.kill("a")
	k.region.Require = "region=eu"
	k.restart("b", "eu")
	k.requireHolds("u", 12, 12)
}

func TestAFileCannotSetARequireThatStopsAType(t *testing.T) {
	k := newRuled(t, 1, "", nil, "a", "b", "u")
	require.Empty(t, k.ask(SetMinReplicas{Type: "t", Min: 2}).Code)
	k.region.Require = "region=ue"
	k.restart("c", "eu")
	assert.Empty(t, k.m.State().Rules("t").Require, "no host matches")
	k.restart("d", "ue")
	assert.Empty(t, k.m.State().Rules("t").Require, "fewer than min_replicas match")
	k.restart("e", "ue")
	assert.Equal(t, "region=ue", k.m.State().Rules("t").Require)
}

// without gives the answers of a strategy that places nothing, or is not loaded yet, until the map rests.
func (k *ruled) without(failure *StrategyFailure, ev Event) (asked [][]uint32) {
	for asks := of[AskStrategy](k.commit(k.step(ev))); len(asks) > 0; {
		answer := StrategyAnswered{Ask: asks[0].Ask, Failure: failure}
		if answer.Homes.Nodes = slices.Repeat([]int{pluginapi.NoTarget}, len(asks[0].Shards)); len(asks[0].Shards) > 0 {
			asked = append(asked, asks[0].Shards)
		}
		asks = append(asks[1:], of[AskStrategy](k.commit(k.step(answer)))...)
	}
	return asked
}

func (k *ruled) requireLeaving(node sharding.NodeID) {
	k.Helper()
	for _, s := range k.shards() {
		require.False(k, s.Owner.Node == node && s.State != protocol.Moving, "shard %d", s.Shard)
	}
}

func TestAModuleThatIsLoadingHoldsUpNoShutdown(t *testing.T) {
	k := newRuled(t, 2, "", nil, "a", "b", "c")
	loading := &StrategyFailure{Verdict: scheduler.VerdictLoading}
	require.NotEmpty(t, k.without(loading, Requested{ID: 1, Request: DrainNode{Node: "a", On: true}}))
	k.requireHolds("a", 4, 12)
	assert.Contains(t, k.m.Obstacles("t", sharding.ShardID(slices.Index(k.ownerNames(), "a"))).Blocked, "loading")

	k.without(loading, Received{who("b"), &protocol.Stopping{Drain: true}})
	k.requireLeaving("b")
	k.settle()
	owned, _ := k.holds("a")
	assert.Zero(t, owned, "the strategy is asked again")
}

func TestStuckDrainsHoldUpNoOthers(t *testing.T) {
	const shards = 4 * scheduler.ShardsPerCall
	k := &ruled{keepers: newKeepers(t, shards, 0, "a")}
	for _, node := range []string{"b", "c", "d"} {
		k.ask(Pause{On: true})
		k.register(who(node), "eu")
		k.settle()
	}
	k.ask(MoveShard{Type: "t", Shard: shards - 1, To: "b"})
	k.ask(MoveShard{Type: "t", Shard: shards - 2, To: "c"})
	k.settle()
	k.without(nil, Requested{ID: 1, Request: DrainNode{Node: "a", On: true}})

	k.without(nil, Received{who("b"), &protocol.Stopping{Drain: true}})
	k.requireLeaving("b")

	asked := k.without(nil, Requested{ID: 3, Request: DrainNode{Node: "c", On: true}})
	for range shards / scheduler.ShardsPerCall {
		k.at = k.at.Add(time.Minute)
		asked = append(asked, k.without(nil, Ticked{Wall: 1})...)
	}
	assert.Contains(t, slices.Concat(asked...), uint32(shards-2))
}
