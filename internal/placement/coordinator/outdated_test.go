package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

// outdatedRig is the leader of term 2, whose log ends under a version. Node a is registered as a release of that
// version did it, with the former default limits spelled out.
func outdatedRig(t *testing.T, version uint8) *rig {
	r := newRig(t, Config{})
	spec := specOf("leastshard")
	spec.Fuel, spec.Memory = 50_000_000, 16<<20
	for _, e := range []*protocol.Entry{
		{Kind: protocol.KindCreateCluster, CreateCluster: &protocol.CreateCluster{
			ClusterID: inc(9), Settings: protocol.Settings{LeaseTTL: 5000}, Version: version,
		}},
		{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
			Member: who("a"), Info: protocol.NodeInfo{MaxWire: version},
			Regions: []protocol.RegionInfo{{Type: "t", NumShards: 4, Hosts: true, Strategy: spec}},
		}},
		{Kind: protocol.KindSetStrategy, SetStrategy: &protocol.SetStrategy{Type: "t", Spec: spec}},
	} {
		e.V, e.Term = version, 1
		r.index++
		r.step(Committed{Index: r.index, Term: 1, Entry: e})
		require.Empty(t, r.m.lastResult.Detail)
	}
	r.lead(2)
	return r
}

var registerNewest = Received{From: who("b"), Message: &protocol.Register{
	Info: protocol.NodeInfo{MinWire: protocol.OldestPeer, MaxWire: protocol.Version},
}}

func TestOutdatedLeaderOnlyUpgrades(t *testing.T) {
	for version := uint8(protocol.OldestVersion); version < protocol.OldestPeer; version++ {
		r := outdatedRig(t, version)
		require.True(t, r.m.Outdated())
		r.at = r.at.Add(time.Minute)
		assert.Empty(t, r.step(Ticked{Wall: 60_000}))
		assert.Empty(t, r.step(registerNewest))
		assert.Equal(t, CodeNotLeader, of[Answer](r.step(Requested{ID: 1, Request: Pause{On: true}}))[0].Code)

		out := r.commit(r.step(Requested{ID: 2, Request: UpgradeWhole{}}))
		require.Empty(t, of[Answer](out)[0].Err)
		assert.True(t, r.m.Leading() && !r.m.Outdated())
		assert.EqualValues(t, protocol.Version, r.m.state.Version())
		assert.Greater(t, r.m.settled, r.at.Add(5*time.Second), "it waits out the old leases")
		assert.Empty(t, sent[*protocol.RegisterAck](r.commit(r.step(registerNewest)))[0].Refused)
		if version < protocol.VersionOfLimits {
			_, spec := r.m.state.Type("t").Strategy()
			assert.True(t, spec.Fuel == 0 && spec.Memory == 32<<20, "version %d: %+v", version, spec)
		}
	}
}

func TestWholeUpgradeIsRepeated(t *testing.T) {
	r := outdatedRig(t, protocol.OldestPeer-1)
	propose := func() []Command { return r.step(Requested{ID: 1, Request: UpgradeWhole{}}) }
	failed := r.step(ProposalFailed{Command: of[Propose](propose())[0].Entry.Command, Refused: true})
	assert.Equal(t, CodeUnavailable, of[Answer](failed)[0].Code)
	require.True(t, r.m.Outdated())

	// An entry that commits in the next term changes nothing.
	late := propose()
	r.step(Deposed{})
	require.False(t, r.m.Outdated())
	r.lead(3)
	r.commit(late)
	require.True(t, r.m.Outdated())

	r.commit(propose())
	assert.True(t, r.m.Leading())
}

// A cluster that can be upgraded node by node must keep its way back.
func TestNoWholeUpgradeFromOldestPeer(t *testing.T) {
	r := outdatedRig(t, protocol.OldestPeer)
	require.True(t, r.m.Leading())
	assert.Empty(t, of[Propose](r.step(Requested{ID: 1, Request: UpgradeWhole{}})))
}
