package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/base/problem"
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

// absentNodes returns the known nodes that are not registered, sorted. Any of them may host a type that no member has.
func absentNodes(known []sharding.NodeID, servers []protocol.PutServer, members []protocol.MemberRecord) []string {
	present := map[sharding.NodeID]bool{}
	for _, m := range members {
		present[m.Member.Node] = true
	}
	known = slices.Clone(known)
	for _, s := range servers {
		known = append(known, s.Member.Node)
	}
	var absent []string
	for _, node := range known {
		if !present[node] {
			absent = append(absent, string(node))
		}
	}
	slices.Sort(absent)
	return slices.Compact(absent)
}

// namingAbsent adds the absent nodes to the error of a type that no member hosts.
func (v Survey) namingAbsent(t sharding.TypeName, err error) error {
	if err == nil || len(v.Hosts[t]) > 0 || len(v.Absent) == 0 {
		return err
	}
	return &problem.Error{
		Kind: problem.Unavailable,
		Detail: fmt.Sprintf("%s; no running node hosts %s, but an absent node may: %s", detail(err), t,
			strings.Join(v.Absent, ", ")),
		Hint: "start each absent node, or run drover cluster forget NODE if it is gone for good; " +
			"then run the same command again",
	}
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
