package metadata

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/sharding"
)

// A coordinator without gossip.join bootstraps a cluster whenever its data_dir is empty. If it had members, its
// replacement would start a second cluster, and take writes that the first one lacks. So a cluster admits no new node
// while such a coordinator is registered. Nodes that it already knows always return.

// checkGrowth says why a node may not join the cluster yet, or returns "".
func (s *State) checkGrowth(node sharding.NodeID) string {
	for _, n := range s.Slots() {
		first := s.slots[n].member.Node
		if s.slots[n].reg.Info.BootstrapsAlone && s.Newest(first) == n && !s.knows(node) {
			return fmt.Sprintf("node %s has no gossip.join, so it would start a second cluster if it lost its "+
				"data_dir: list the nodes in the gossip.join of %[1]s, restart it, and then start this node again",
				first)
		}
	}
	return ""
}

// knows reports whether a node has been a member.
func (s *State) knows(node sharding.NodeID) bool {
	known := s.Newest(node) != 0 || slices.ContainsFunc(s.stores, func(st Store) bool { return st.Node == node })
	for _, p := range s.servers {
		known = known || p.Member.Node == node
	}
	for _, g := range s.gone {
		known = known || g.Member.Node == node
	}
	for _, t := range s.types {
		known = known || slices.Contains(t.usage.Nodes, node)
	}
	return known
}
