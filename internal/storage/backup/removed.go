package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// isRemoved reports whether a type has been taken out of node.toml: no member has it, and no shard of it waits for a
// node that is away, whose file may still have it.
func isRemoved(t sharding.TypeName, shards []protocol.ShardRecord, members []protocol.MemberRecord) bool {
	present := map[sharding.NodeID]bool{}
	for _, m := range members {
		if slices.Contains(m.Hosts, t) || slices.Contains(m.Proxies, t) {
			return false
		}
		present[m.Member.Node] = true
	}
	return len(members) > 0 && !slices.ContainsFunc(shards, func(r protocol.ShardRecord) bool {
		return r.State == protocol.Waiting && !present[r.Source.Node]
	})
}

// Warnings names the types that backups leave out. It is empty without a leader.
func (s *Service) Warnings(ctx context.Context) (warnings []string) {
	v, _ := s.Survey(ctx)
	for _, t := range v.Removed {
		warnings = append(warnings, fmt.Sprintf("type %s is in the node.toml of no running node: its state is kept, "+
			"but is not served or backed up until you add the type again", t))
	}
	return warnings
}
