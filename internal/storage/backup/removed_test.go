package backup

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// history builds a replicated state in which node a runs without types, and node b has hosted "cart" and is down.
type history struct {
	t           *testing.T
	state       *metadata.State
	persistence string
}

func newHistory(t *testing.T, version uint8, persistence string) history {
	h := history{t, coordinator.NewState(coordinator.Mutations{}), persistence}
	h.apply(protocol.Entry{Kind: protocol.KindCreateCluster, CreateCluster: &protocol.CreateCluster{
		ClusterID: sharding.Incarnation{1}, Settings: protocol.Settings{LeaseTTL: 1000}, Version: version,
	}})
	h.start("a", false)
	b := h.start("b", true)
	h.apply(protocol.Entry{Kind: protocol.KindAssignHomes, AssignHomes: &protocol.AssignHomes{
		Type: "cart", Homes: []protocol.Home{{Owner: b}},
	}})
	h.apply(protocol.Entry{Kind: protocol.KindDeregister, Deregister: &protocol.Deregister{Member: b}})
	return h
}

func (h history) apply(e protocol.Entry) {
	require.Empty(h.t, h.state.Apply(h.state.Index()+1, 0, &e).Detail)
}

func (h history) start(node sharding.NodeID, hosts bool) sharding.Member {
	r := &protocol.RegisterNode{
		Member: sharding.Member{Node: node, Incarnation: sharding.NewIncarnation()},
		Info:   protocol.NodeInfo{MaxWire: protocol.Version, Store: sharding.Incarnation{node[0]}},
	}
	if hosts {
		r.Regions = []protocol.RegionInfo{{Type: "cart", NumShards: 2, Hosts: true, Persistence: h.persistence}}
	}
	h.apply(protocol.Entry{Kind: protocol.KindRegister, Register: r})
	return r.Member
}

var cart = []sharding.TypeName{"cart"}

func TestTypeWhoseHostIsDownIsNotOmitted(t *testing.T) {
	for _, c := range []struct {
		version     uint8
		persistence string
		known       []sharding.NodeID
	}{
		{7, "postgres", nil}, // gossip has expired b
		{7, "embedded", nil},
		{6, "embedded", nil},
		{6, "postgres", []sharding.NodeID{"a", "b"}},
	} {
		h := newHistory(t, c.version, c.persistence)
		v := SurveyOf(h.state, c.known)
		assert.Empty(t, v.Removed, c)
		assert.ErrorContains(t, v.namingAbsent("cart", errors.New("it has no owner")), "an absent node may: b", c)

		h.start("b", false)
		v = SurveyOf(h.state, c.known)
		assert.Equal(t, cart, append(v.Removed, v.Unverified...), c)
		assert.Equal(t, c.version == 6 && c.persistence == "postgres", len(v.Removed) == 0, c)
	}
}

func TestDatabaseTypeWithoutRecordedHostsFailsTheBackup(t *testing.T) {
	h := newHistory(t, 6, "postgres")
	v := SurveyOf(h.state, nil)
	require.Equal(t, cart, v.Unverified)
	assert.Empty(t, v.Removed)
	assert.ErrorContains(t, v.unverifiedError(), "no running node hosts cart")

	h.apply(protocol.Entry{Kind: protocol.KindActivateVersion, ActivateVersion: &protocol.ActivateVersion{Version: 7}})
	assert.Equal(t, cart, SurveyOf(h.state, nil).Unverified, "b was down during the activation")
}
