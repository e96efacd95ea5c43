package coordinator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// work does one round of what owners do. As package replication does, it keeps a spare replica for each standby that
// is not in sync yet, and for the minimum. Copies to the named nodes fail. check is called after each request.
func (k *ruled) work(check func(), failing ...sharding.NodeID) {
	k.at = k.at.Add(time.Second)
	k.do(Ticked{Wall: 1})
	for i := range k.shards() {
		s := k.shards()[i]
		switch joiner := s.Copies.Joiner(); {
		case s.Owner.IsZero():
		case s.State == protocol.Moving:
			k.moves++
			k.do(Received{s.Owner, &protocol.HandOffComplete{Type: "t", Shard: s.Shard, Epoch: s.Epoch}})
		case k.m.state.AllTypes()[0].Busy(uint32(i)) && s.Target.IsZero():
			started := []protocol.ShardEpoch{{Shard: s.Shard, Epoch: s.Epoch}}
			k.do(Received{s.Owner, &protocol.ShardStarted{Type: "t", Shards: started}})
		case !joiner.IsZero() && slices.Contains(failing, k.m.state.NodeOfStore(joiner)):
			giveUp := request(s, s.Copies.Set...)
			giveUp.Message.(*protocol.ChangeSets).Changes[0].Failed = joiner
			k.do(giveUp)
		case s.Copies != nil:
			if set := wantedSet(s); !sameStores(set, s.Copies.Set) {
				k.do(request(s, set...))
			}
		}
		if check != nil {
			check()
		}
	}
}

func wantedSet(s protocol.ShardRecord) []sharding.Incarnation {
	c, own := s.Copies, diskOf(s.Owner.Node)
	set, spares := []sharding.Incarnation{own}, []sharding.Incarnation(nil)
	if !c.Joiner().IsZero() {
		set = append(set, c.Joiner())
	}
	for _, store := range without(c.Set, own) {
		if c.IsStandby(store) || store == c.Target {
			set = append(set, store)
		} else {
			spares = append(spares, store)
		}
	}
	lacking := len(slices.DeleteFunc(c.Standbys(), c.Has))
	for n, store := range spares {
		if n < lacking || len(set) < int(c.Min) {
			set = append(set, store)
		}
	}
	return set
}

// pinAll gives all shards to a node, and lifts the pins again.
func (k *ruled) pinAll(node sharding.NodeID) {
	for _, pin := range []sharding.NodeID{node, ""} {
		for i := range k.shards() {
			require.Empty(k, k.ask(PinShard{Type: "t", Shard: sharding.ShardID(i), Node: pin}).Code)
		}
		k.ask(Pause{On: true})
		k.settle()
	}
}

func TestSettingRequireNeverLowersRedundancy(t *testing.T) {
	for standby := 1; standby <= 2; standby++ {
		for hosts := 1; hosts <= 3; hosts++ {
			t.Run(fmt.Sprintf("standby=%d/hosts=%d", standby, hosts), func(t *testing.T) {
				k := newRuled(t, uint8(standby), "", nil, "ua", "ub", "uc")
				k.ask(Pause{On: true})
				for _, node := range []string{"aa", "ab", "ac"}[:hosts] {
					k.register(who(node), "eu")
				}
				require.Empty(t, k.set(protocol.RuleRequire, true, "region=eu").Code)
				for range 40 {
					k.work(func() {
						for _, s := range k.shards() {
							require.Greater(t, len(s.Copies.Set), standby, "shard %d", s.Shard)
						}
					})
				}
				kept := 0
				for _, v := range k.m.State().Rules("t").Violations {
					assert.Zero(t, v.Shards)
					kept += v.Standbys
				}
				assert.Equal(t, 12*max(standby+1-hosts, 0), kept)
			})
		}
	}
}

func TestStrategiesComeToRestUnderPrefer(t *testing.T) {
	for _, strategy := range []string{"leastshard", "hash", "last"} {
		for standby := range uint8(3) {
			k := newRuled(t, standby, "region=eu", nil, "aa", "ab", "b", "c", "u")
			require.Empty(t, k.ask(SwapStrategy{Type: "t", Spec: specOf(strategy)}).Code)
			require.Empty(t, k.set(protocol.RulePrefer, false, "zone=u", "zone=a", "zone=b").Code)
			k.passes(8)
			before := k.shards()
			k.passes(8)
			assert.Equal(t, before, k.shards(), "%s with %d standbys", strategy, standby)
			assert.Subset(t, []sharding.NodeID{"aa", "ab"}, k.ownerNames())
		}
	}
}

func TestThePreferredNodeDrainsToTheNextOne(t *testing.T) {
	drains := map[string]Event{
		"drain":    Requested{ID: 1, Request: DrainNode{Node: "c", On: true}},
		"shutdown": Received{who("c"), &protocol.Stopping{Drain: true}},
	}
	for name, drain := range drains {
		t.Run(name, func(t *testing.T) {
			k := newRuled(t, 2, "", []string{"zone=c", "zone=b"}, "a", "b", "c")
			k.moves = 0
			k.do(drain)
			k.settle()
			k.passes(4)
			k.requireHolds("b", 12, 12)
			assert.Equal(t, 12, k.moves)
		})
	}
}

func TestStandbysShareAZoneIfRequireLeavesNoOther(t *testing.T) {
	k := newRuled(t, 1, "", nil, "aa", "ab", "u")
	require.Empty(t, k.set(protocol.RuleRequire, false, "region=eu").Code)
	k.passes(2)
	k.requireHolds("u", 0, 0)
	k.requireHolds("aa", 6, 12)
	k.requireHolds("ab", 6, 12)
}

func TestANewLeaderGoesOnWithTheRulesOfASnapshot(t *testing.T) {
	k := newRuled(t, 1, "", nil, "a", "b", "u")
	require.Empty(t, k.set(protocol.RuleRequire, false, "region=eu").Code)
	require.Empty(t, k.set(protocol.RulePrefer, false, "zone=b").Code)
	k.work(nil)
	require.NotEmpty(t, k.m.State().Rules("t").Violations)

	snapshot := snapshotOf(t, k.m.State())
	k.m = New(Config{Self: who("y")})
	require.NoError(t, k.m.Restore(snapshot))
	k.lead(2)
	k.region.Require = "region=us"
	k.register(who("u"), "us")
	k.register(who("a"), "eu")
	k.register(who("b"), "eu")
	k.passes(4)
	k.requireHolds("u", 0, 0)
	k.requireHolds("b", 12, 12)
}

func TestANodeThatWasDownWhenRequireWasSetDrainsOnItsReturn(t *testing.T) {
	k := newRuled(t, 0, "", nil, "a", "u")
	k.pinAll("u")
	k.kill("u")
	require.Empty(t, k.set(protocol.RuleRequire, false, "region=eu").Code)
	k.restart("u", "us")
	k.requireHolds("a", 12, 12)
}

// newForbiddenStandby has all shards on node a, and their standbys on node u, which a file has made forbidden.
func newForbiddenStandby(t *testing.T) *ruled {
	k := newRuled(t, 1, "", nil, "a", "u")
	k.pinAll("a")
	k.region.Require = "region=eu"
	k.register(who("a"), "eu")
	k.settle()
	k.requireHolds("u", 0, 12)
	return k
}

func TestAForbiddenStandbyKeepsServingWithoutAPermittedNode(t *testing.T) {
	k := newForbiddenStandby(t)
	k.do(Received{who("a"), &protocol.Stopping{Drain: true}})
	k.settle()
	k.requireHolds("u", 12, 12)
	require.Len(t, k.m.State().Rules("t").Violations, 1)
	k.restart("b", "eu")
	assert.NotContains(t, k.ownerNames(), who("u").Node)
}

// The owner's service fails, and the only other permitted node has a full disk, so no copy to it can succeed.
func TestAForbiddenReplicaTakesOverIfThePermittedNodeIsFull(t *testing.T) {
	k := newForbiddenStandby(t)
	k.restart("b", "eu")
	k.do(Received{k.m.state.MemberAt(k.m.state.Newest("b")), &protocol.Renew{
		Seq: 1, Load: &protocol.NodeLoad{State: &protocol.StateLoad{Refuses: true}},
	}})
	for range 150 {
		k.observe(time.Second, func(node sharding.NodeID, r *protocol.HealthReport) {
			r.Dependencies = []protocol.DependencyReport{{Type: "t", Fault: protocol.FaultService}}
			switch node {
			case "a":
				r.Dependencies[0].Error = "refused"
			case "b":
				r.DiskFault = "its disk is full"
			}
		})
		k.work(nil, "b")
	}
	assert.NotContains(t, k.ownerNames(), sharding.NodeID("a"))
}

// An owner with a full disk hands its shards to a forbidden replica, and stays in the set for the minimum. While its
// disk is full, it would only hand them over again.
func TestShardsDoNotReturnToAFullDiskBecauseOfRequire(t *testing.T) {
	k := newRuled(t, 1, "", nil, "a", "u")
	require.Empty(t, k.ask(SetMinReplicas{Type: "t", Min: 2}).Code)
	require.Empty(t, k.set(protocol.RuleRequire, true, "region=eu").Code)
	k.settle()
	k.requireHolds("a", 12, 12)
	k.do(Received{who("a"), &protocol.Renew{
		Seq: 1, Load: &protocol.NodeLoad{State: &protocol.StateLoad{Refuses: true}},
	}})
	k.moves = 0
	for range 150 {
		k.observe(time.Second, func(node sharding.NodeID, r *protocol.HealthReport) {
			if node == "a" {
				r.DiskFault = "its disk is full"
			}
		})
		for _, s := range k.shards() {
			if s.Owner != who("a") {
				continue
			}
			yield := request(s, s.Copies.Set...)
			yield.Message.(*protocol.ChangeSets).Changes[0].Heir = diskOf("u")
			k.do(yield)
			stopped := []protocol.ShardEpoch{{Shard: s.Shard, Epoch: s.Epoch}}
			k.do(Received{s.Owner, &protocol.ShardsStopped{Type: "t", Shards: stopped}})
		}
		k.work(nil, "a")
	}
	assert.Zero(t, k.moves)
}

// A forbidden node has a shard only to copy it away, however it has come by it.
func TestAForbiddenHeirCopiesItsShardsAway(t *testing.T) {
	t.Run("after its restart", func(t *testing.T) {
		k := newForbiddenStandby(t)
		k.kill("a")
		k.settle()
		k.requireHolds("u", 12, 12)
		k.kill("u")
		k.restart("u", "us")
		k.ask(Pause{})
		k.restart("b", "eu")
		k.passes(5)
		k.requireHolds("b", 12, 12)
	})
	t.Run("after the owner has yielded", func(t *testing.T) {
		k := newForbiddenStandby(t)
		for _, s := range k.shards() {
			yield := request(s, diskOf("u"))
			yield.Message.(*protocol.ChangeSets).Changes[0].Failed = diskOf("a")
			k.do(yield)
		}
		k.kill("a")
		k.requireHolds("u", 12, 12)
		k.ask(Pause{})
		k.restart("b", "eu")
		k.passes(5)
		k.requireHolds("b", 12, 12)
	})
}

// The owner keeps a drained replica for as long as the minimum needs it, so this drain could never end.
func TestADrainOfAForbiddenReplicaThatTheMinimumNeedsIsRefused(t *testing.T) {
	k := newRuled(t, 1, "", nil, "a", "u")
	k.pinAll("a")
	require.Empty(t, k.ask(SetMinReplicas{Type: "t", Min: 2}).Code)
	k.region.Require = "region=eu"
	k.restart("ub", "us")
	assert.Empty(t, k.ask(DrainNode{Node: "ub", On: true}).Code, "it has no replica")
	code := k.ask(DrainNode{Node: "u", On: true}).Code
	for range 300 {
		k.work(nil)
	}
	k.requireHolds("u", 0, 12)
	assert.Equal(t, CodeConflict, code)
}

func TestAViolationIsReportedWhileItsNodeIsDown(t *testing.T) {
	k := newRuled(t, 0, "", nil, "a", "u")
	k.pinAll("u")
	require.Empty(t, k.set(protocol.RuleRequire, false, "region=eu").Code)
	require.NotEmpty(t, k.m.State().Rules("t").Violations)
	k.kill("u")
	k.passes(2)
	require.Equal(t, protocol.Waiting, k.shards()[0].State)
	assert.NotEmpty(t, k.m.State().Rules("t").Violations, "the only replica of each shard is still on node u")
}

// The minimum is lowered only for a cluster that has never been large enough.
func TestANarrowRequireDoesNotLowerTheMinimum(t *testing.T) {
	k := &ruled{keepers: newKeepers(t, 12, 2)}
	k.region.Require, k.region.MinReplicas = "region=eu", 2
	k.restart("u", "us")
	k.restart("a", "eu")
	for _, s := range k.shards() {
		assert.True(t, s.Copies.BelowMin(), "shard %d", s.Shard)
	}
}

func TestPreferReportsEntriesThatMatchNoHost(t *testing.T) {
	k := newRuled(t, 1, "region=eu", []string{"zone=a,zone=b", "zone=u", "zone=a"}, "a", "b", "u")
	assert.Equal(t, []string{"zone=a,zone=b", "zone=u"}, k.m.State().Rules("t").Unmatched)

	require.Empty(t, k.ask(PinShard{Type: "t", Node: "b"}).Code)
	k.passes(2)
	assert.Empty(t, k.m.Obstacles("t", 0).Blocked, "a pinned shard is where it should be")
}
