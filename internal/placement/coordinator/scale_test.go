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
	"github.com/droverhq/drover/sharding"
)

// failoverBound is the lease, its margin, a tick and the resolution of largeCluster.until.
const failoverBound = 6500 * time.Millisecond

func TestStandbysStayAmongNeighbors(t *testing.T) {
	c := newLargeCluster(t, 90, 2, 3000)
	c.until("cold start", func() bool { return c.replicated(3) })
	c.run(30 * time.Second) // the leader balances the standbys
	c.until("balance", func() bool { return c.replicated(3) })

	s := c.m.state
	peers, standbys := map[uint32]map[sharding.Incarnation]bool{}, map[sharding.Incarnation]int{}
	for _, ts := range s.AllTypes() {
		for i, owner := range ts.Owners() {
			zones := map[string]bool{s.Registration(owner).Info.Zone: true}
			if peers[owner] == nil {
				peers[owner] = map[sharding.Incarnation]bool{}
			}
			for _, store := range ts.Copies(uint32(i)).Standbys() {
				peers[owner][store], zones[s.Registration(s.MemberWithStore(store, "")).Info.Zone] = true, true
				standbys[store]++
			}
			require.Len(t, zones, 3)
		}
	}
	for _, n := range s.Slots() {
		assert.LessOrEqual(t, len(peers[n]), 2*scheduler.NeighborsPerSide)
		assert.InEpsilon(t, 2*6000/90, standbys[s.StoreAt(n)], 0.25)
	}

	assert.Less(t, c.kill(func(k int) bool { return k%3 == 0 }), failoverBound)
	c.until("repair within two zones", func() bool {
		return c.replicated(3) && !namesStore(s.AllTypes()[0], c.nodes[0].register.Info.Store)
	})
}

// A full map that is made in several steps includes what changes meanwhile.
func TestDraftIsTheMapOfItsLastStep(t *testing.T) {
	r := newRig(t, Config{})
	r.cluster(sharding.MaxShards, "", "a")
	regions := []protocol.RegionInfo{{Type: "u", NumShards: 10, Hosts: true}}
	r.commit(r.step(Received{From: who("b"), Message: &protocol.Register{Info: newestInfo, Regions: regions}}))
	require.NotNil(t, r.m.draft)

	var toB []*protocol.ShardMapUpdate
	for shard := sharding.ShardID(0); len(toB) == 0; shard++ {
		require.Less(t, shard, sharding.ShardID(100))
		cmds := r.contact("a", shard)
		r.at = r.at.Add(2 * maxEffort)
		for _, c := range of[Send](append(cmds, r.step(Ticked{})...)) {
			if u, ok := c.Message.(*protocol.ShardMapUpdate); ok && c.To == who("b") {
				toB = append(toB, u)
			}
		}
	}
	require.Len(t, toB, 1)
	require.Equal(t, r.m.state.Revision(), toB[0].To)
	require.Equal(t, r.m.state.Delta(r.term, sharding.Revision{}).Types[0], toB[0].Types[0])
	require.Greater(t, len(toB[0].Types[0].Shards), 1)
}

func TestSweepOfStandbysTakesSeveralSteps(t *testing.T) {
	c := newLargeCluster(t, 3, 1, 10_000)
	c.until("cold start", func() bool { return c.replicated(3) })
	c.run(time.Second)
	s := c.m.runs["t0"].scheduler
	s.ReviewStandbys()
	c.step(Ticked{})
	left := s.UncheckedStandbys()
	require.Positive(t, left)
	require.Less(t, left, 10_000)
	c.run(time.Second)
	require.Zero(t, s.UncheckedStandbys())
}

func TestALostZoneExpiresInSlices(t *testing.T) {
	c := newLargeCluster(t, 30, 1, 30_000)
	c.until("cold start", func() bool { return c.replicated(3) })
	for k, n := range c.nodes {
		n.dead = k%3 == 0
	}
	for _, n := range c.nodes { // so that all expire at the same tick
		c.m.leases.Heard(n.member, c.now.Add(time.Second))
	}
	most := 0
	c.measure = func(step func()) time.Duration { step(); most = max(most, c.m.expiring); return 0 }
	assert.Less(t, c.kill(func(int) bool { return false }), failoverBound+250*time.Millisecond)
	assert.InDelta(t, expiringTogether+500, most, 500)
}

// namesStore reports whether some shard has, had or is to get a replica in a store.
func namesStore(t *metadata.Type, store sharding.Incarnation) bool {
	for i := range t.NumShards() {
		if c := t.Replicas(i); c.Has(store) || c.IsStandby(store) || c.Target == store ||
			slices.Contains(c.Former, store) {
			return true
		}
	}
	return false
}
