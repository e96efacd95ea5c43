package peers

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// processWithDisk returns a running process as gossip and the log know it.
func processWithDisk(name sharding.NodeID, id byte) (m gossip.Member, r protocol.MemberRecord) {
	m.Name, m.Incarnation, m.Status = name, sharding.Incarnation{id}, gossip.Up
	r.Member, r.Info.Store = m.Identity(), sharding.Incarnation{id, 1}
	return m, r
}

func TestAReplacedDiskHasNoStandby(t *testing.T) {
	a, owner := processWithDisk("a", 1)
	before, old := processWithDisk("b", 2)
	after, empty := processWithDisk("b", 3)
	shard := &protocol.ShardRecord{Owner: owner.Member, Copies: &protocol.Copies{
		Set: []sharding.Incarnation{owner.Info.Store, old.Info.Store}, Standby: old.Info.Store,
	}}
	p := New(owner.Member)
	before.Status = gossip.Failed
	p.HearGossip([]gossip.Member{a, before})
	p.HearCoordinator([]protocol.MemberRecord{owner, old})
	assert.Equal(t, 2, p.Volumes().InSync(shard), "the node may return with its disk")
	assert.Equal(t, 1, p.RunningVolumes().InSync(shard))

	for _, p := range []*Peers{p, New(empty.Member)} {
		p.HearGossip([]gossip.Member{a, after})
		p.HearCoordinator([]protocol.MemberRecord{owner, old, empty})
		assert.Equal(t, 1, p.Volumes().InSync(shard))
		assert.Empty(t, p.Volumes().Standby(shard))
	}
}

func TestANetworkFaultOutlastsTheRegistration(t *testing.T) {
	b, healthy := processWithDisk("b", 2)
	cut, failed := healthy, b
	cut.Conditions, failed.Status = protocol.Conditions{{Fault: protocol.FaultPartition}}, gossip.Failed
	p := New(sharding.Member{Node: "a"})
	expire := func() {
		p.HearCoordinator([]protocol.MemberRecord{cut})
		p.HearCoordinator(nil)
		p.HearGossip([]gossip.Member{b})
	}
	expire()
	assert.Equal(t, cut.Conditions, p.LastConditions(b))
	assert.Empty(t, p.LastConditions(failed))
	p.HearCoordinator([]protocol.MemberRecord{healthy})
	assert.Empty(t, p.LastConditions(b))

	expire()
	p.HearGossip(nil)
	assert.Empty(t, p.cutOff)
}
