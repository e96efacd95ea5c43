package scheduler

import "github.com/droverhq/drover/internal/protocol"

// A failover is decided when an entry is applied, and is not checked against a hard limit, since only a replica has the
// shard's data. A move that is proposed behind such an entry must leave room for it. So a shard that an entry on its
// way may fail over counts on each node that has one of its in-sync replicas.

// MayFailOver reports whether an entry can give shards to the nodes of their replicas.
func MayFailOver(e *protocol.Entry) bool {
	return e.Deregister != nil || e.ReleaseShards != nil || e.Register != nil || e.SetDrain != nil
}

// countFailovers adds the shards that the proposed entries may fail over, once each.
func (r *Rules) countFailovers() {
	v := r.view
	if !v.HasReplicas() {
		return
	}
	leaving, released := map[uint32]bool{}, map[uint32]bool{} // by slot, and by shard
	for _, e := range r.usage.proposed {
		switch {
		case e.Deregister != nil:
			leaving[v.Cluster().SlotOf(e.Deregister.Member)] = true
		case e.ReleaseShards != nil && e.ReleaseShards.Type == v.Name():
			for _, s := range e.ReleaseShards.Shards {
				released[uint32(s.Shard)] = true
			}
		case e.Register != nil, e.SetDrain != nil:
			leaving[0] = true // the shards that wait for a replica
		}
	}
	for i, owner := range v.Owners() {
		losesOwner := leaving[owner] || released[uint32(i)]
		if losesOwner && v.StoreOf(uint32(i)) != 0 {
			r.countOnReplicas(uint32(i))
		}
	}
}

func (r *Rules) countOnReplicas(i uint32) {
	v := r.view
	replicas := v.Replicas(i)
	for _, slot := range v.Slots() {
		isCounted := slot == v.Owner(i) || slot == v.Target(i)
		if !isCounted && replicas.Has(v.Cluster().StoreAt(slot)) {
			r.count(i, v.Cluster().MemberAt(slot))
		}
	}
}
