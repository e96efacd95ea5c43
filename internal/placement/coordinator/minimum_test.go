package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestDelayedRequestDoesNotAdmitAnEmptiedStore(t *testing.T) {
	k := newKeepers(t, 1, 1, "a")
	k.add("b")
	for range 2 {
		k.at = k.at.Add(3 * time.Second)
		k.do(Ticked{Wall: 1})
	}
	require.Equal(t, diskOf("b"), k.shards()[0].Copies.Joiner())
	delayed := request(k.shards()[0], diskOf("a"), diskOf("b"))

	again := sharding.Member{Node: "b", Incarnation: inc(77)}
	k.do(Received{again, &protocol.Register{
		Count: &protocol.StoreCount{}, Regions: []protocol.RegionInfo{k.region},
		Info: protocol.NodeInfo{Zone: "b", Store: diskOf("b"), MaxWire: protocol.Version},
	}})
	_, reg := k.m.state.Registered(again)
	require.NotNil(t, reg)
	k.do(delayed)
	assert.False(t, k.shards()[0].Copies.Has(diskOf("b")))
}

func TestOwnerCannotEvictTheReplicaThatItHasHandedOverTo(t *testing.T) {
	k := newKeepers(t, 1, 2, "a", "b", "c")
	s := k.shards()[0]
	heir := s.Copies.Standby
	apply := func(set []sharding.Incarnation, heir sharding.Incarnation) {
		e := request(s, set...).Message.(*protocol.ChangeSets)
		e.Changes[0].Heir = heir
		k.applyUnseen(protocol.KindChangeSets, protocol.Entry{ChangeSets: e})
	}
	apply(s.Copies.Set, heir)
	require.Equal(t, protocol.Fenced, k.m.state.AllTypes()[0].State(0))
	apply(without(s.Copies.Set, heir), sharding.Incarnation{})
	assert.True(t, k.m.state.AllTypes()[0].Copies(0).Has(heir))
}

func TestForgettingANodeEvictsItsReplicas(t *testing.T) {
	k := newKeepers(t, 1, 1, "a", "b")
	require.Empty(t, k.ask(SetMinReplicas{Type: "t", Min: 2}).Err)
	standby := k.m.state.NodeOfStore(k.shards()[0].Copies.Standby)
	k.do(Received{who(string(standby)), &protocol.Stopping{}})
	require.True(t, k.shards()[0].Copies.Has(diskOf(standby)))
	require.Empty(t, k.ask(ForgetNode{Node: standby}).Err)
	assert.False(t, k.shards()[0].Copies.Has(diskOf(standby)))
	assert.True(t, k.shards()[0].Copies.BelowMin())
}

func TestMinReplicasLimitsAndDrains(t *testing.T) {
	k := newKeepers(t, 1, 1, "a", "b")
	assert.Contains(t, k.ask(SetMinReplicas{Type: "t", Min: 3}).Err, "must be 1 to 2")
	require.Empty(t, k.ask(SetMinReplicas{Type: "t", Min: 2}).Err)
	assert.EqualValues(t, 2, k.shards()[0].Copies.Min)
	assert.Contains(t, k.ask(DrainNode{Node: "b", On: true}).Err, "its min_replicas is 2")

	require.Empty(t, k.ask(SetMinReplicas{Type: "t", Min: 1}).Err)
	assert.EqualValues(t, 1, k.shards()[0].Copies.Min)
	assert.Empty(t, k.ask(DrainNode{Node: "b", On: true}).Err)
}

// A warning about another failure of the same replica does not hide that writes are blocked, and each warning is
// repeated while its cause lasts.
func TestReplicaWarningsRepeat(t *testing.T) {
	k := newKeepers(t, 2, 1, "a", "b")
	require.Empty(t, k.ask(SetMinReplicas{Type: "t", Min: 2}).Err)
	r, typ, s := k.m.runs["t"], k.m.state.AllTypes()[0], k.shards()[0]
	change := &protocol.SetChange{Set: s.Copies.Set, Failed: s.Copies.Standby, Stalled: s.Copies.Set[1:], Why: "why"}
	k.m.cmds = nil
	for range 45 {
		k.m.copyFailed(r, typ, change)
		k.m.replicasStalled(r, typ, change)
		k.m.at = k.m.at.Add(time.Second)
	}
	notes := of[Note](k.m.cmds)
	require.Len(t, notes, 4)
	for i, n := range notes {
		assert.Contains(t, n.Text, []string{"gives up", "are blocked"}[i%2])
	}
}
