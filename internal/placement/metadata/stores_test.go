package metadata

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// stored is a state with members of a type that keeps state, each with a store of its own.
type stored struct {
	t     *testing.T
	s     *State
	index uint64
}

func newStored(t *testing.T) *stored {
	w := &stored{t: t, s: NewState(Mutations{})}
	w.apply(&protocol.Entry{Kind: protocol.KindCreateCluster, CreateCluster: &protocol.CreateCluster{
		ClusterID: sharding.Incarnation{1}, Settings: protocol.Settings{LeaseTTL: 1000}, Version: 2,
	}}, "")
	return w
}

func (w *stored) apply(e *protocol.Entry, code string) Result {
	w.t.Helper()
	w.index++
	e.Term = 1
	r := w.s.Apply(w.index, 1, e)
	require.Equal(w.t, code, r.Code, r.Detail)
	return r
}

func at(node string, life byte) sharding.Member {
	return sharding.Member{Node: sharding.NodeID(node), Incarnation: sharding.Incarnation{life}}
}

func (w *stored) register(m sharding.Member, store byte, persistence, code string) {
	w.t.Helper()
	w.apply(&protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
		Member:  m,
		Info:    protocol.NodeInfo{MaxWire: 2, Store: sharding.Incarnation{store}},
		Regions: []protocol.RegionInfo{{Type: "cart", NumShards: 4, Hosts: true, Persistence: persistence}},
	}}, code)
}

func (w *stored) home(shard sharding.ShardID, m sharding.Member, code string) {
	w.t.Helper()
	r, _ := w.s.Shard("cart", shard)
	w.apply(&protocol.Entry{Kind: protocol.KindAssignHomes, AssignHomes: &protocol.AssignHomes{
		Type:     "cart",
		Decision: protocol.Decision{Cause: protocol.CauseOperator},
		Homes:    []protocol.Home{{Shard: shard, Epoch: r.Epoch, Owner: m}},
	}}, code)
}

func (w *stored) end(m sharding.Member, cause protocol.Cause) {
	w.t.Helper()
	w.apply(
		&protocol.Entry{Kind: protocol.KindDeregister, Deregister: &protocol.Deregister{Member: m, Cause: cause}},
		"",
	)
}

func (w *stored) is(shard sharding.ShardID, state protocol.ShardState, owner sharding.Member) protocol.ShardRecord {
	w.t.Helper()
	r, _ := w.s.Shard("cart", shard)
	assert.Equal(w.t, state, r.State)
	assert.Equal(w.t, owner, r.Owner)
	return r
}

// A shard with state has a home where its store is, and nowhere else: it waits for it, and is back at once.
func TestShardsFollowTheirStores(t *testing.T) {
	w := newStored(t)
	a, b := at("a", 1), at("b", 1)
	w.register(a, 10, "embedded", "")
	w.register(b, 20, "embedded", "")
	w.home(0, a, "")
	w.home(1, b, "")
	before := w.is(0, protocol.Homed, a)
	w.apply(&protocol.Entry{Kind: protocol.KindPlanMoves, PlanMoves: &protocol.PlanMoves{
		Type:     "cart",
		Decision: protocol.Decision{Cause: protocol.CauseOperator},
		Moves:    []protocol.Move{{Shard: 0, From: a, Epoch: before.Epoch, Target: b}},
	}}, CodeConflict)

	w.end(a, protocol.CauseLapsed)
	assert.Equal(t, sharding.NodeID("a"), w.is(0, protocol.Waiting, sharding.Member{}).Source.Node, "it waits for a")
	w.home(0, b, CodeConflict)
	w.is(0, protocol.Waiting, sharding.Member{})

	// The node is back under another name, with its disk.
	c := at("c", 2)
	w.register(c, 10, "embedded", "")
	back := w.is(0, protocol.Homed, c)
	assert.Greater(t, back.Epoch, before.Epoch)
	w.is(2, protocol.Unassigned, sharding.Member{})

	// It starts anew before the others know that it has ended.
	d := at("c", 3)
	w.register(d, 10, "embedded", "")
	w.is(0, protocol.Homed, c)
	w.end(c, protocol.CauseSuperseded)
	w.is(0, protocol.Homed, d)

	// It drains: the shard waits for it.
	w.apply(&protocol.Entry{Kind: protocol.KindSetDrain, SetDrain: &protocol.SetDrain{Member: d, On: true}}, "")
	r := w.is(0, protocol.Homed, d)
	w.apply(&protocol.Entry{Kind: protocol.KindPlanMoves, PlanMoves: &protocol.PlanMoves{
		Type:     "cart",
		Decision: protocol.Decision{Cause: protocol.CauseOperator},
		Moves:    []protocol.Move{{Shard: 0, From: d, Epoch: r.Epoch}},
	}}, "")
	w.apply(&protocol.Entry{
		Kind:            protocol.KindCompleteHandOff,
		CompleteHandOff: &protocol.CompleteHandOff{Type: "cart", Shard: 0, Epoch: r.Epoch, From: d},
	}, "")
	w.is(0, protocol.Waiting, sharding.Member{})
	w.apply(&protocol.Entry{Kind: protocol.KindSetDrain, SetDrain: &protocol.SetDrain{Member: d}}, "")
	w.is(0, protocol.Homed, d)

	snapshot, err := w.s.Snapshot()
	require.NoError(t, err)
	other := NewState(Mutations{})
	require.NoError(t, other.Restore(snapshot))
	again, err := other.Snapshot()
	require.NoError(t, err)
	assert.Equal(t, snapshot, again)
	assert.Equal(t, w.s.Shards("cart"), other.Shards("cart"))
}

// What an operator gives up for lost begins anew elsewhere, and is never served again.
func TestStoreIsGivenUp(t *testing.T) {
	w := newStored(t)
	a, b := at("a", 1), at("b", 1)
	w.register(a, 10, "embedded", "")
	w.register(b, 20, "embedded", "")
	w.home(0, a, "")
	w.home(1, a, "")
	w.home(2, b, "")
	lost := &protocol.Entry{
		Kind:        protocol.KindGiveUpStore,
		GiveUpStore: &protocol.GiveUpStore{Store: sharding.Incarnation{10}},
	}
	w.apply(lost, CodeConflict)
	w.end(a, protocol.CauseLapsed)
	before := w.is(0, protocol.Waiting, sharding.Member{})
	w.apply(lost, "")
	w.is(0, protocol.Unassigned, sharding.Member{})
	w.is(1, protocol.Unassigned, sharding.Member{})
	w.is(2, protocol.Homed, b)
	w.home(0, b, "")
	assert.Greater(t, w.is(0, protocol.Homed, b).Epoch, before.Epoch)

	snapshot, err := w.s.Snapshot()
	require.NoError(t, err)
	w.s = NewState(Mutations{})
	require.NoError(t, w.s.Restore(snapshot))
	w.register(at("a", 2), 10, "embedded", CodeRefused)
	w.register(at("a", 2), 11, "embedded", "")
	w.home(1, at("a", 2), "")
}

// A copied data_dir is refused, and so is a node that would keep the type's state elsewhere.
func TestStoresThatDoNotFit(t *testing.T) {
	w := newStored(t)
	w.register(at("a", 1), 10, "embedded", "")
	w.register(at("b", 1), 10, "embedded", CodeRefused)
	w.register(at("b", 1), 20, "", "")
	rec, ok := w.s.Member(at("b", 1))
	require.True(t, ok)
	assert.Empty(t, rec.Hosts, "it has another persistence")
	w.end(at("b", 1), protocol.CauseStopped)

	// A lone node may change its mind as long as nothing is kept.
	w.register(at("a", 1), 10, "", "")
	w.home(0, at("a", 1), "")
	w.register(at("a", 1), 10, "embedded", "")
	w.home(1, at("a", 1), "")
	w.register(at("a", 1), 10, "", "")
	rec, _ = w.s.Member(at("a", 1))
	assert.Empty(t, rec.Hosts, "shard 1 has state")
}

func TestExternalStateSurvivesASnapshot(t *testing.T) {
	w := &stored{t: t, s: NewState(Mutations{})}
	w.apply(&protocol.Entry{Kind: protocol.KindCreateCluster, CreateCluster: &protocol.CreateCluster{
		ClusterID: sharding.Incarnation{1}, Settings: protocol.Settings{LeaseTTL: 1000},
		Version: protocol.VersionOfProxies,
	}}, "")
	hosts := func(node string, external bool) bool {
		w.apply(&protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
			Member: at(node, 1), Info: protocol.NodeInfo{MaxWire: protocol.VersionOfProxies},
			Regions: []protocol.RegionInfo{{Type: "room", NumShards: 4, Hosts: true, ExternalState: external}},
		}}, "")
		m, _ := w.s.Member(at(node, 1))
		return len(m.Hosts) == 1
	}
	require.True(t, hosts("a", true))

	snapshot, err := w.s.Snapshot()
	require.NoError(t, err)
	w.s = NewState(Mutations{})
	require.NoError(t, w.s.Restore(snapshot))
	assert.True(t, w.s.Type("room").SurvivesMove())
	_, reg := w.s.Registered(at("a", 1))
	assert.True(t, reg.Region("room").NeedsShortLease())
	assert.False(t, hosts("b", false))
	assert.True(t, hosts("c", true))
}

// A type stays with the first database that a node names, after that node has gone and through a snapshot.
func TestTypeIsBoundToDatabase(t *testing.T) {
	w := &stored{t: t, s: NewState(Mutations{})}
	w.apply(&protocol.Entry{Kind: protocol.KindCreateCluster, CreateCluster: &protocol.CreateCluster{
		ClusterID: sharding.Incarnation{1}, Settings: protocol.Settings{LeaseTTL: 1000}, Version: 6,
	}}, "")
	hosts := func(node string, database byte) bool {
		w.apply(&protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
			Member: at(node, 1), Info: protocol.NodeInfo{MaxWire: 6},
			Regions: []protocol.RegionInfo{{
				Type: "cart", NumShards: 4, Hosts: true, Persistence: "postgres",
				Database: sharding.Incarnation{database},
			}},
		}}, "")
		m, _ := w.s.Member(at(node, 1))
		return len(m.Hosts) == 1
	}
	require.True(t, hosts("a", 0), "as before version 6")
	require.True(t, hosts("a", 7))
	w.end(at("a", 1), protocol.CauseStopped)

	snapshot, err := w.s.Snapshot()
	require.NoError(t, err)
	w.s = NewState(Mutations{})
	require.NoError(t, w.s.Restore(snapshot))
	assert.False(t, hosts("b", 8))
	assert.True(t, hosts("c", 7))

	// A node with the wrong database creates no type, even one that it lists first.
	wrong := protocol.RegionInfo{NumShards: 4, Hosts: true, Persistence: "postgres", Database: sharding.Incarnation{8}}
	msg := &protocol.Register{Info: protocol.NodeInfo{MaxWire: 6}, Regions: []protocol.RegionInfo{wrong, wrong}}
	msg.Regions[0].Type, msg.Regions[1].Type = "basket", "cart"
	w.apply(&protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
		Member: at("d", 1), Info: msg.Info, Regions: msg.Regions,
	}}, "")
	assert.Equal(t, []sharding.TypeName{"cart"}, w.s.Types())
	_, reg := w.s.Registered(at("d", 1))
	assert.True(t, w.s.SameRegistration(at("d", 1), reg, msg))
	assert.Len(t, w.s.RefusedRegions(at("d", 1), msg), 1)
}

// A server that has restored a snapshot has no cached descriptions, and must decide like one that has.
func TestCachedNodeFollowsExternalState(t *testing.T) {
	w := newStored(t)
	w.register(at("a", 1), 1, "", "")
	cart, slot := w.s.Type("cart"), uint32(len(w.s.slots)-1)
	cached := cart.Node(slot)
	cart.adoptPersistence(&protocol.RegionInfo{Hosts: true, ExternalState: true})
	assert.NotSame(t, cached, cart.Node(slot))
}
