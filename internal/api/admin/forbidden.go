package admin

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// lostToRequire describes the replicas that a member cannot get back because require forbids it, and that no other node
// has replaced. It is empty if there are none, or if an operator has drained the member.
func lostToRequire(shardMap ShardMap, members []protocol.MemberRecord, self sharding.Member) string {
	i := slices.IndexFunc(members, func(m protocol.MemberRecord) bool { return m.Member == self })
	if i < 0 {
		return ""
	}
	m := &members[i]
	for _, t := range m.Forbidden {
		shards, _ := shardMap.Records(t)
		lost := 0
		for s := range session.Allocated(shards) {
			if s.Copies != nil && slices.Contains(s.Copies.Former, m.Info.Store) {
				lost++
			}
		}
		if lost > 0 && !m.Drains(t) {
			return fmt.Sprintf("this node does not match the require of %s, so %s a replica: correct its tags or "+
				"zone, add a node that matches, or run drover cluster drain %s --type %[1]s", t,
				counted(lost, "shard lacks", "shards lack"), self.Node)
		}
	}
	return ""
}
