package coordinator

import (
	"slices"

	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/sharding"
)

// describedNode is a cached result of State.node. A registration is replaced and never changed, so the entry is valid
// while its slot has the same one.
type describedNode struct {
	reg  *registration
	node *scheduler.Node
}

// node describes the member in a slot as it concerns a type. The caller must not change the result.
func (s *State) node(t *typeState, n uint32) *scheduler.Node {
	if int(n) >= len(t.nodes) {
		t.nodes = grown(t.nodes, uint32(len(s.slots)))
	}
	d, at := &t.nodes[n], &s.slots[n]
	if d.node == nil || d.reg != at.reg || at.reg == nil && d.node.Member != at.member {
		*d = describedNode{at.reg, s.describeNode(t, n)}
	}
	return d.node
}

func (s *State) describeNode(t *typeState, n uint32) *scheduler.Node {
	node, reg := &scheduler.Node{Slot: n, Member: s.slots[n].member}, s.slots[n].reg
	if reg == nil {
		return node
	}
	node.Registered, node.Store, node.Zone, node.Capacity = true, reg.info.Store, reg.info.Zone, reg.info.Capacity
	node.Conditions, node.Severity = reg.conditions, severityFor(t, reg.conditions)
	node.Hosts, node.Drains, node.Ends, node.Departing = reg.hosts(t.name), reg.drains(t.name), reg.ends, s.parts(n)
	if !t.parsed.IsZero() {
		labels := s.labelsOf(n)
		node.Forbidden, node.Rank = !t.parsed.Permits(labels) && !s.off.Rules.Require, t.parsed.Rank(labels)
		least, counted := t.parsed.Require.Count()
		node.Counted = least > 0 && counted.Matches(labels)
		_, confirmed := slices.BinarySearch(t.rules.Confirmed, node.Member.Node)
		node.DrainsByRule = node.Forbidden && confirmed && !node.Drains
		node.Drains = node.Drains || node.DrainsByRule
	}
	return node
}

// forgetNodes discards what is cached of a node's processes, which all depend on the labels of the newest.
func (s *State) forgetNodes(name sharding.NodeID) {
	for _, t := range s.types {
		for n := 0; !t.parsed.IsZero() && n < len(t.nodes); n++ {
			if s.slots[n].member.Node == name {
				t.nodes[n] = describedNode{}
			}
		}
	}
}
