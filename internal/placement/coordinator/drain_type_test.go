package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// twoTypes is a cluster of three whose nodes host the in-memory type u besides t. Only drains and pins move shards.
func twoTypes(t *testing.T) *keepers {
	k := newKeepers(t, 12, 1, "a", "b", "c")
	k.ask(Pause{On: true})
	for _, n := range []string{"a", "b", "c"} {
		k.addBoth(who(n))
	}
	k.settle()
	return k
}

func (k *keepers) addBoth(m sharding.Member, supersedes ...sharding.Incarnation) {
	u := protocol.RegionInfo{Type: "u", NumShards: 6, Hosts: true, Place: "eager", Strategy: specOf("leastshard")}
	info := protocol.NodeInfo{Zone: string(m.Node), Store: diskOf(m.Node), MaxWire: protocol.Version}
	regions := []protocol.RegionInfo{k.region, u}
	k.do(Received{m, &protocol.Register{Info: info, Regions: regions, Supersedes: supersedes}})
}

// holds counts the shards of t that a node owns, and those for which it is the standby.
func (k *keepers) holds(node sharding.NodeID) (shards, standbys int) {
	for _, s := range k.shards() {
		if s.Owner.Node == node {
			shards++
		} else if s.Copies.IsStandby(diskOf(node)) {
			standbys++
		}
	}
	return shards, standbys
}

func (k *keepers) drainingTypes(n string) []sharding.TypeName {
	m, _ := k.m.State().Member(who(n))
	return m.DrainingTypes
}

// The type's shards and standbys leave, pinned ones too. The other type stays, and the undo brings the pin back.
func TestDrainOfAType(t *testing.T) {
	k := twoTypes(t)
	require.Empty(t, k.ask(PinShard{Type: "t", Shard: 0, Node: "b"}).Err)
	k.settle()
	shards, standbys := k.holds("b")
	require.Positive(t, shards*standbys)
	others := k.m.State().Shards("u")

	require.Empty(t, k.ask(DrainType{Node: "b", Type: "t", On: true}).Err)
	k.settle()
	shards, standbys = k.holds("b")
	assert.Zero(t, shards+standbys)
	for _, s := range k.shards() {
		assert.True(t, s.State == protocol.Homed && s.Copies.Has(s.Copies.Standby), "%+v", s)
	}
	assert.Equal(t, others, k.m.State().Shards("u"))
	assert.Contains(t, k.ask(MoveShard{Type: "t", Shard: 1, To: "b"}).Err, "draining")
	for i, want := range []pluginapi.NodeState{pluginapi.StateDraining, pluginapi.StateUp} {
		typ := k.m.state.AllTypes()[i]
		in, _ := k.m.run(typ).scheduler.Input()
		assert.Equal(t, want, in.Nodes[1].State)
		assert.Len(t, in.Candidates, 2+i)
	}

	require.Empty(t, k.ask(DrainType{Node: "b", Type: "t"}).Err)
	k.settle()
	assert.Equal(t, who("b"), k.shards()[0].Owner)
}

func TestDrainOfATypeIsRefused(t *testing.T) {
	k := twoTypes(t)
	k.add("d") // hosts only t
	drain := func(node sharding.NodeID, typ sharding.TypeName) Answer {
		return k.ask(DrainType{Node: node, Type: typ, On: true})
	}
	assert.Equal(t, CodeUnknownNode, drain("e", "t").Code)
	assert.Equal(t, CodeUnknownType, drain("a", "v").Code)
	assert.Contains(t, drain("d", "u").Err, "does not host u")

	require.Empty(t, drain("a", "u").Err)
	require.Empty(t, k.ask(DrainNode{Node: "b", On: true}).Err)
	assert.Contains(t, drain("c", "u").Err, "no other node can take the shards of u")
	late := &protocol.SetTypeDrain{Member: who("c"), Type: "u", On: true}
	assert.Equal(t, CodeConflict, k.applyUnseen(protocol.KindSetTypeDrain, protocol.Entry{SetTypeDrain: late}).Code,
		"one that was proposed before the others")

	require.Empty(t, k.ask(SetMinReplicas{Type: "t", Min: 2}).Err)
	require.Empty(t, drain("a", "t").Err)
	assert.Contains(t, drain("c", "t").Err, "its min_replicas is 2")
	assert.Contains(t, k.ask(DrainNode{Node: "c", On: true}).Err, "its min_replicas is 2")
	assert.Empty(t, drain("a", "t").Err, "a retry")
	assert.Equal(t, []sharding.TypeName{"t", "u"}, k.drainingTypes("a"))
}

// It outlasts a drain of the whole node, a changed registration and the leader, but not its node's process.
func TestHowLongADrainOfATypeLasts(t *testing.T) {
	k := twoTypes(t)
	require.Empty(t, k.ask(DrainType{Node: "b", Type: "t", On: true}).Err)
	require.Empty(t, k.ask(DrainNode{Node: "b", On: true}).Err)
	require.Empty(t, k.ask(DrainNode{Node: "b"}).Err)
	k.add("b")
	snapshot, err := k.m.Snapshot()
	require.NoError(t, err)
	k.step(Deposed{})
	require.NoError(t, k.m.Restore(snapshot))
	k.lead(2)
	for _, n := range []string{"a", "b", "c"} {
		k.addBoth(who(n))
	}
	k.settle()
	require.Equal(t, []sharding.TypeName{"t"}, k.drainingTypes("b"))
	shards, standbys := k.holds("b")
	assert.Zero(t, shards+standbys)

	restarted := sharding.Member{Node: "b", Incarnation: inc(2)}
	k.addBoth(restarted, who("b").Incarnation)
	assert.True(t, k.m.state.AllTypes()[0].Eligible(restarted))
}

func TestDrainOfATypeNeedsANodeWithRoom(t *testing.T) {
	k := newKeepers(t, 2, 1, "a", "b")
	k.refuse(true, "a")
	assert.Contains(t, k.ask(DrainType{Node: "b", Type: "t", On: true}).Err, "full or faulty disk")
	assert.Empty(t, k.ask(DrainType{Node: "a", Type: "t", On: true}).Err)
}

func TestDrainsKeepTheMinimum(t *testing.T) {
	k := newKeepers(t, 2, 1, "a", "b", "c")
	for _, on := range []bool{true, false} {
		require.Empty(t, k.ask(DrainType{Node: "b", Type: "t", On: on}).Err)
		require.Empty(t, k.ask(DrainType{Node: "c", Type: "t", On: on}).Err)
		require.Empty(t, k.ask(SetMinReplicas{Type: "t", Min: 2}).Err)
	}
	_, ofNewShard := k.m.State().MinReplicas("t")
	assert.Equal(t, 2, ofNewShard)

	require.Empty(t, k.ask(DrainType{Node: "b", Type: "t", On: true}).Err)
	late := k.applyUnseen(protocol.KindSetDrain,
		protocol.Entry{SetDrain: &protocol.SetDrain{Member: who("c"), On: true}})
	assert.Equal(t, CodeConflict, late.Code, "it was requested before the other drain was applied")
}

func TestDrainedStandbyOutlastsAFailedCopy(t *testing.T) {
	k := newKeepers(t, 1, 1, "a", "b")
	k.passes(1)
	k.ask(Pause{On: true})
	k.add("c")
	k.passes(1)
	require.Empty(t, k.ask(DrainType{Node: "b", Type: "t", On: true}).Err)
	k.tick(1, 0)
	s := k.shards()[0]
	require.Equal(t, diskOf("c"), s.Copies.Joiner())
	giveUp := request(s, s.Copies.Set...)
	giveUp.Message.(*protocol.ChangeSets).Changes[0].Failed = diskOf("c")
	k.do(giveUp)
	assert.Equal(t, diskOf("b"), k.shards()[0].Copies.Standby)
	k.passes(1)
	assert.Equal(t, diskOf("c"), k.shards()[0].Copies.Standby)
}

func TestAPersistentDrain(t *testing.T) {
	k := newRuled(t, 0, "", nil, "a", "b")
	drainsAfterRestart := func(whileDown ...Request) bool {
		k.kill("b")
		for _, q := range whileDown {
			require.Empty(t, k.ask(q).Code)
		}
		restored := NewState(Mutations{})
		require.NoError(t, restored.Restore(snapshotOf(t, k.m.State())))
		require.Equal(t, k.m.state.PersistentDrains(), restored.PersistentDrains())
		k.restart("b", "eu")
		return k.m.state.Registration(k.m.state.Newest("b")).Draining
	}
	require.Empty(t, k.ask(DrainNode{Node: "b", On: true, Persist: true}).Code)
	assert.True(t, drainsAfterRestart())
	k.passes(8)
	k.requireHolds("a", 12, 12) // the interrupted drain has gone on
	k.ask(DrainNode{Node: "b", On: true})
	assert.True(t, drainsAfterRestart())
	k.ask(DrainNode{Node: "b"})
	assert.False(t, drainsAfterRestart())
	k.ask(DrainNode{Node: "b", On: true})
	assert.False(t, drainsAfterRestart(), "an ordinary drain")
	k.ask(DrainNode{Node: "b", On: true, Persist: true})
	k.settle()
	assert.False(t, drainsAfterRestart(ForgetNode{Node: "b"}))
}

func TestAPersistentDrainIsPublished(t *testing.T) {
	k := newKeepers(t, 1, 0, "a", "b")
	persistsAfter := func(q DrainNode) bool {
		before := k.m.state.Revision()
		require.Empty(t, k.ask(q).Code)
		require.Greater(t, k.m.state.Revision().Index, before.Index)
		published := k.m.state.Delta(k.term, before).Members
		require.Len(t, published, 1)
		require.Equal(t, who("b"), published[0].Member)
		record, _ := k.m.state.Member(who("b"))
		return record.PersistentDrain
	}
	assert.False(t, persistsAfter(DrainNode{Node: "b", On: true}))
	assert.True(t, persistsAfter(DrainNode{Node: "b", On: true, Persist: true}))
	assert.False(t, persistsAfter(DrainNode{Node: "b"}))
}
