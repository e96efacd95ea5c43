package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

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
	m := &Machine{state: w.s}
	_, reg := w.s.registered(at("d", 1))
	assert.True(t, m.state.sameRegistration(at("d", 1), reg, msg))
	assert.Len(t, m.state.refusals(at("d", 1), msg), 1)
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
	assert.True(t, w.s.typeAt("room").survivesMove())
	_, reg := w.s.registered(at("a", 1))
	assert.True(t, reg.region("room").NeedsShortLease())
	assert.False(t, hosts("b", false))
	assert.True(t, hosts("c", true))
}
