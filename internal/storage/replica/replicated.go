package replica

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// redundancy follows the shard map to decide whether this node's store could be lost without losing an acknowledged
// write. The disk persists the result, and uses it if it is corrupt at a later start.
//
// The map decides, not the configuration: a raised min_replicas takes effect shard by shard, and an operator can
// lower it.
type redundancy struct {
	types    []sharding.TypeName        // that the map has described
	exposed  map[journal.Place]struct{} // shards that may have acknowledged writes on this store alone
	enforced bool                       // some shard has had a minimum above 1
}

func (r *redundancy) follow(ev replication.MapChanged, self replication.Config) {
	if !slices.Contains(r.types, ev.Type) {
		r.types = append(r.types, ev.Type)
	}
	for i := range ev.Records {
		record := &ev.Records[i]
		p := journal.Place{Type: ev.Type, Shard: record.Shard}
		r.enforced = r.enforced || record.Copies != nil && record.Copies.Min > 1
		if isExposed(record, self) {
			r.exposed[p] = struct{}{}
		} else {
			delete(r.exposed, p)
		}
	}
}

func isExposed(r *protocol.ShardRecord, self replication.Config) bool {
	c := r.Copies
	if c == nil {
		return r.Owner.Node == self.Self.Node || r.Awaits == self.Store
	}
	return c.Has(self.Store) && (c.Min < 2 || len(c.Set) < 2 && !c.Fresh)
}

// replicatedTypes returns the types of the map, or nil if any shard depends on this store.
func (r *redundancy) replicatedTypes() []sharding.TypeName {
	if len(r.exposed) > 0 || !r.enforced {
		return nil
	}
	return slices.Clip(r.types)
}
