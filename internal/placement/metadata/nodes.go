package metadata

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Node is a process of a node, as it concerns one type. If it is not registered, it has only a Slot and a Member.
type Node struct {
	Slot       uint32
	Member     sharding.Member
	Registered bool

	Store      sharding.Incarnation
	Zone       string
	Capacity   uint64
	Conditions protocol.Conditions
	Severity   Severity
	KeepFor    time.Duration // its proxy.keep_for, or the worker.keep_for of its type

	Hosts     bool // it has the type, and the type's role, which is a label in a node's file
	Drains    bool // it gives up its shards and standbys of the type
	Ends      bool // it drains because its process is shutting down
	Departing bool // it drains, and has no time or no means to copy state first

	Forbidden    bool   // by the rule require
	Require      string // that rule, if it is forbidden
	DrainsByRule bool   // it drains only because it is forbidden, and an operator has confirmed that
	Counted      bool   // by the term atleast of require
	Rank         int    // by the rule prefer; lower is better

	classes uint64 // see InClass
}

// Eligible reports whether the log lets the node get a shard or a standby.
func (n *Node) Eligible() bool { return n.Hosts && !n.Drains && !n.Forbidden }

// Keeps reports whether the node is forbidden, but keeps what it has until an operator confirms that.
func (n *Node) Keeps() bool { return n.Forbidden && !n.Drains }

// describedNode is a cached result of Type.Node. A registration is replaced and never changed, so the entry is valid
// while its slot has the same one.
type describedNode struct {
	reg  *Registration
	node *Node
}

// Node describes the member in a slot as it concerns a type. The caller must not change the result.
func (t *Type) Node(n uint32) *Node {
	if int(n) >= len(t.nodes) {
		t.nodes = Grown(t.nodes, uint32(len(t.cluster.slots)))
	}
	d, at := &t.nodes[n], &t.cluster.slots[n]
	outdated := d.node == nil || d.reg != at.reg || at.reg == nil && d.node.Member != at.member
	if outdated {
		*d = describedNode{at.reg, t.describeNode(n)}
	}
	return d.node
}

func (t *Type) describeNode(n uint32) *Node {
	s := t.cluster
	node, reg := &Node{Slot: n, Member: s.slots[n].member}, s.slots[n].reg
	if reg == nil {
		return node
	}
	node.Registered, node.Store, node.Zone, node.Capacity = true, reg.Info.Store, reg.Info.Zone, reg.Info.Capacity
	node.Conditions, node.Severity = reg.Conditions, severityFor(t, reg.Conditions)
	node.Hosts, node.Drains, node.Ends, node.Departing = reg.Hosts(t.name), reg.drains(t.name), reg.Ends, s.Departing(n)
	if node.Hosts {
		node.KeepFor = time.Duration(reg.Region(t.name).KeepFor) * time.Millisecond
	}
	if reg.isWorker() && t.workers != nil {
		node.KeepFor, node.Drains = t.LongestKeepFor(), node.Drains || t.workers.Goal != 0
	}
	if len(t.names.classes) > 1 {
		node.classes = t.matchingClasses(s.labelsOf(n))
	}
	if !t.parsed.IsZero() {
		labels := s.labelsOf(n)
		node.Forbidden, node.Rank = !t.parsed.Permits(labels) && !s.off.Require, t.parsed.Rank(labels)
		if node.Forbidden {
			node.Require = t.rules.require()
		}
		least, counted := t.parsed.Require.Count()
		node.Counted = least > 0 && counted.Matches(labels)
		_, confirmed := slices.BinarySearch(t.rules.Confirmed, node.Member.Node)
		node.DrainsByRule = node.Forbidden && confirmed && !node.Drains
		node.Drains = node.Drains || node.DrainsByRule
	}
	return node
}

// invalidateNodes discards what is cached of a node's processes, which all depend on the labels of the newest.
func (s *State) invalidateNodes(name sharding.NodeID) {
	for _, t := range s.types {
		for n := 0; !t.parsed.IsZero() && n < len(t.nodes); n++ {
			if s.slots[n].member.Node == name {
				t.nodes[n] = describedNode{}
			}
		}
	}
}
