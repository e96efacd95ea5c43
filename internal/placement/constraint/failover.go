package constraint

import "github.com/droverhq/drover/internal/protocol"

// A failover is decided when an entry is applied, and is not checked against a hard limit, since only a replica has the
// shard's data. A move that is proposed behind such an entry must leave room for it. So a shard that an entry on its
// way may fail over counts on each node that has one of its in-sync replicas.

// MayFailOver reports whether an entry can give shards to the nodes of their replicas.
func MayFailOver(e *protocol.Entry) bool {
	return e.Deregister != nil || e.ReleaseShards != nil || e.Register != nil || e.SetDrain != nil
}

// countFailovers adds the shards that the proposed entries may fail over, once each.
func (s *Set) countFailovers() {
	t := s.t
	if !t.HasReplicas() {
		return
	}
	leaving, released := map[uint32]bool{}, map[uint32]bool{} // by slot, and by shard
	for _, r := range s.usage.reservations {
		switch e := r.failover; {
		case e == nil:
		case e.Deregister != nil:
			leaving[t.Cluster().SlotOf(e.Deregister.Member)] = true
		case e.ReleaseShards != nil && e.ReleaseShards.Type == t.Name():
			for _, shard := range e.ReleaseShards.Shards {
				released[uint32(shard.Shard)] = true
			}
		case e.Register != nil, e.SetDrain != nil:
			leaving[0] = true // slot 0 is no owner: these shards wait for a replica
		}
	}
	for i, owner := range t.Owners() {
		losesOwner := leaving[owner] || released[uint32(i)]
		if losesOwner && t.StoreOf(uint32(i)) != 0 {
			s.countOnReplicas(uint32(i))
		}
	}
}

func (s *Set) countOnReplicas(i uint32) {
	t := s.t
	replicas := t.Replicas(i)
	for _, slot := range t.Slots() {
		isCounted := slot == t.Owner(i) || slot == t.Target(i)
		if !isCounted && replicas.Has(t.Cluster().StoreAt(slot)) {
			s.count(i, t.Cluster().MemberAt(slot))
		}
	}
}
