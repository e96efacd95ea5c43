package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// report has all members report for a while. The service fails on the named nodes.
func (k *keepers) report(d time.Duration, failing ...sharding.NodeID) {
	k.observe(d, func(node sharding.NodeID, r *protocol.HealthReport) {
		r.Dependencies = []protocol.DependencyReport{{Type: "t", Fault: protocol.FaultService}}
		if slices.Contains(failing, node) {
			r.Dependencies[0].Error = "refused"
		}
	})
}

func (k *keepers) ownerNames() (names []sharding.NodeID) {
	for _, s := range k.shards() {
		names = append(names, s.Owner.Node)
	}
	return names
}

func TestShardsLeaveADeadServiceAndReturn(t *testing.T) {
	k := newKeepers(t, 12, 2, "a", "b", "c")
	before := k.ownerNames()
	require.Empty(t, k.ask(PinShard{Type: "t", Shard: sharding.ShardID(slices.Index(before, "b")), Node: "b"}).Err)
	k.report(4*time.Second, "b")
	k.settle()
	assert.NotContains(t, k.ownerNames(), sharding.NodeID("b"), "not even the pinned one")
	for _, s := range k.shards() {
		assert.True(t, s.Copies.Has(diskOf("b")), "a standby needs no service")
	}
	assert.Contains(t, k.ask(MoveShard{Type: "t", To: "b"}).Err, "node b is unhealthy (the service of type t fails")

	snapshot, err := k.m.Snapshot()
	require.NoError(t, err)
	restored := New(Config{})
	require.NoError(t, restored.Restore(snapshot))
	b, _ := restored.State().Member(who("b"))
	assert.True(t, b.Conditions.Has(protocol.FaultService))

	k.report(12 * time.Second)
	k.settle()
	assert.Equal(t, before, k.ownerNames())
}

func TestJoiningNodeNeedsItsService(t *testing.T) {
	k := newKeepers(t, 12, 0, "a", "b", "c")
	k.add("d")
	k.report(2*time.Second, "d") // it has settled, and has no condition yet
	assert.False(t, slices.ContainsFunc(k.shards(), func(s protocol.ShardRecord) bool { return s.Target.Node == "d" }))
	k.report(time.Second)
	k.settle()
	assert.Contains(t, k.ownerNames(), sharding.NodeID("d"))
}

// observe has all members report for a while, after edit has changed their reports.
func (k *keepers) observe(d time.Duration, edit func(sharding.NodeID, *protocol.HealthReport)) {
	for end := k.at.Add(d); k.at < end; k.at = k.at.Add(250 * time.Millisecond) {
		for _, m := range k.m.State().Members() {
			r := &protocol.HealthReport{SyncMicros: 2000}
			edit(m.Member.Node, r)
			k.do(Received{m.Member, r})
		}
		k.do(Ticked{Wall: 1})
	}
}

func TestDrainingStandbyTakesOverFromAPartitionedOwner(t *testing.T) {
	k := newKeepers(t, 12, 1, "a", "b", "c", "d")
	s := k.shards()[slices.Index(k.ownerNames(), "b")]
	require.Empty(t, k.ask(DrainNode{Node: k.m.state.NodeOfStore(s.Copies.Standby), On: true}).Err)
	k.observe(5*time.Second, func(node sharding.NodeID, r *protocol.HealthReport) {
		r.Links = []protocol.LinkReport{{Peer: who("b"), Silent: node != "b"}}
	})
	assert.Equal(t, s.Copies.Standby, diskOf(k.ownerNames()[s.Shard]))
	assert.NotContains(t, k.ownerNames(), sharding.NodeID("b"))
}

func TestCopyThatSlowsItsTargetGoesOn(t *testing.T) {
	k := newKeepers(t, 1, 0, "a", "b", "c")
	require.Empty(t, k.ask(MoveShard{Type: "t", To: "b"}).Err)
	k.observe(5*time.Second, func(node sharding.NodeID, r *protocol.HealthReport) {
		if node == "b" {
			r.SyncMicros = 60_000
		}
	})
	assert.Equal(t, who("b"), k.shards()[0].Target)
}

func TestEmptyNodeEndsTheWaitForAnAbsentOne(t *testing.T) {
	k := newKeepers(t, 1, 2, "a", "b", "c")
	k.report(time.Second)
	s := k.shards()[0]
	k.do(Received{who(string(k.m.state.NodeOfStore(s.Copies.Second))), &protocol.Stopping{}})
	evict := request(s, diskOf(s.Owner.Node), s.Copies.Standby)
	change := &evict.Message.(*protocol.ChangeSets).Changes[0]
	change.Failed, change.Absent = s.Copies.Second, true
	k.do(evict)
	k.do(Received{who("d"), &protocol.Register{
		Info:    protocol.NodeInfo{Zone: "d", Store: diskOf("d"), MaxWire: protocol.Version},
		Regions: []protocol.RegionInfo{k.region}, Count: &protocol.StoreCount{},
	}})
	k.report(3 * time.Second)
	assert.True(t, k.shards()[0].Copies.IsStandby(diskOf("d")))
}

func TestShutdownRecallsASlowStandby(t *testing.T) {
	k := newKeepers(t, 1, 2, "a", "b", "c")
	require.Empty(t, k.ask(SetMinReplicas{Type: "t", Min: 2}).Err)
	s := k.shards()[0]
	slowly := func(node sharding.NodeID, r *protocol.HealthReport) {
		if diskOf(node) == s.Copies.Second {
			r.SyncMicros = 300_000
		}
	}
	k.observe(4*time.Second, slowly)
	k.do(request(s, diskOf(s.Owner.Node), s.Copies.Standby))
	k.observe(2*time.Second, slowly)
	require.Zero(t, k.shards()[0].Copies.Joiner())
	k.do(Received{who(string(k.m.state.NodeOfStore(s.Copies.Standby))), &protocol.Stopping{Drain: true}})
	assert.Equal(t, s.Copies.Second, k.shards()[0].Copies.Joiner())
}

func TestOwnerWithoutItsDatabaseIsFenced(t *testing.T) {
	k := newKeepers(t, 3, 0)
	k.region.Persistence = "postgres"
	for _, n := range []string{"a", "b", "c"} {
		k.add(n)
	}
	k.settle()
	i := slices.Index(k.ownerNames(), "b")
	k.observe(5*time.Second, func(node sharding.NodeID, r *protocol.HealthReport) {
		r.Dependencies = []protocol.DependencyReport{{Type: "t", Fault: protocol.FaultDatabase}}
		if node == "b" {
			r.Dependencies[0].Error = "timeout"
		}
	})
	s := k.shards()[i]
	assert.True(t, s.State == protocol.Fenced || s.Owner != who("b"), "it is %s", s.State)
}
