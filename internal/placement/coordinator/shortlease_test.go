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

// newVoters returns three voters with two standbys, whose long leases never expire.
func newVoters(t *testing.T) *keepers {
	k := newKeepers(t, 6, 2, "a", "b", "c")
	var servers []sharding.Incarnation
	for _, m := range k.m.State().Members() {
		m.Info.Server = m.Info.Store
		k.do(Received{m.Member, &protocol.Register{Info: m.Info, Regions: []protocol.RegionInfo{k.region}}})
		servers = append(servers, m.Info.Server)
	}
	k.do(VotersSeen{Servers: servers})
	k.do(Ticked{Wall: 1})
	require.Len(t, k.m.State().LeaseVoters().Members, 3)
	k.do(Received{who("c"), &protocol.Renew{Seq: 1}})
	return k
}

func (k *keepers) accuse(node string) {
	k.observe(time.Second, func(from sharding.NodeID, r *protocol.HealthReport) {
		if from != who(node).Node {
			r.Links = []protocol.LinkReport{{Peer: who(node), Down: true}}
		}
	})
}

func TestAMajorityOfTheCurrentVotersReleasesAShard(t *testing.T) {
	k := newVoters(t)
	shard := slices.Index(k.ownerNames(), "c")
	k.accuse("c")
	require.Equal(t, protocol.Fenced, k.shards()[shard].State)

	fence, version := k.m.state.AllTypes()[0].FencedAt(uint32(shard)), k.m.State().LeaseVoters().Version
	report := func(voter string, fence, version uint64) {
		k.do(Received{who(voter), &protocol.LeaseRevoked{Member: who("c"), Fence: fence, Version: version}})
	}
	k.add("d")
	report("a", fence, version)
	report("d", fence, version)
	report("b", fence-1, version)
	report("b", fence, version-1)
	require.Equal(t, protocol.Fenced, k.shards()[shard].State)

	report("b", fence, version)
	assert.NotContains(t, k.ownerNames(), sharding.NodeID("c"))
	assert.Equal(t, protocol.Homed, k.shards()[shard].State)
}

func TestAStarvedOwnerSwitchesShortLeasesOffForLongerEachTime(t *testing.T) {
	k := newVoters(t)
	areOnAfter := func(d time.Duration) bool {
		k.at = k.at.Add(d)
		k.do(Ticked{Wall: 1})
		return len(k.m.State().LeaseVoters().Members) > 0
	}
	for _, pause := range []time.Duration{30 * time.Second, time.Minute} {
		k.do(Received{who("c"), &protocol.Renew{Starved: k.m.State().LeaseVoters().Version}})
		assert.False(t, areOnAfter(pause-time.Second))
		assert.True(t, areOnAfter(time.Second))
	}

	k.accuse("c")
	k.do(Received{who("c"), &protocol.Renew{Starved: k.m.State().LeaseVoters().Version}})
	assert.True(t, areOnAfter(0), "its shards are failing over")
}

func TestLongLeaseOnly(t *testing.T) {
	k := newVoters(t)
	k.m.cfg.LongLeaseOnly = true
	k.do(Ticked{Wall: 1})
	k.accuse("c")
	assert.Empty(t, k.m.State().LeaseVoters().Members)
	for _, s := range k.shards() {
		assert.Equal(t, protocol.Homed, s.State)
	}
}
