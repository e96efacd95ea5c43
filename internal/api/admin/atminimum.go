package admin

import (
	"slices"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// shardsAtMinimum lists the shards, on any node, for which awaitsReplica holds. Stopping a node that has one of their
// replicas would block their writes.
func shardsAtMinimum(shardMap ShardMap, regions []protocol.RegionInfo, members []protocol.MemberRecord) (
	places []replication.Place,
) {
	members = slices.DeleteFunc(slices.Clone(members), func(m protocol.MemberRecord) bool {
		return !m.Conditions.Prompt() // it gets no replica beyond the minimum
	})
	for _, r := range regions {
		if !r.Hosts || r.MostStandbys() == 0 {
			continue
		}
		stores := hostStores(r.Type, members)
		shards, _ := shardMap.Records(r.Type)
		for s := range session.Allocated(shards) {
			if !s.Owner.IsZero() && awaitsReplica(s.Copies, r.MostStandbys(), stores) {
				places = append(places, replication.Place{Type: r.Type, Shard: s.Shard})
			}
		}
	}
	return places
}

// hostStores lists the stores that may get replicas of a type.
func hostStores(t sharding.TypeName, members []protocol.MemberRecord) (stores []sharding.Incarnation) {
	for _, m := range members {
		if m.Accepts(t) {
			stores = append(stores, m.Info.Store)
		}
	}
	return stores
}

// awaitsReplica reports whether a shard has no more in-sync replicas than min_replicas, and is about to get another.
// It is not, while the leader waits for an absent replica or no host is left.
func awaitsReplica(c *protocol.Copies, standby int, hosts []sharding.Incarnation) bool {
	switch {
	case c == nil || c.Min <= 1 || len(c.Set) > int(c.Min) || len(c.Set) > standby:
		return false
	case !c.Joiner().IsZero():
		return true
	}
	return slices.ContainsFunc(hosts, func(store sharding.Incarnation) bool {
		return !c.Has(store) && (len(c.Former) == 0 || slices.Contains(c.Former, store))
	})
}
