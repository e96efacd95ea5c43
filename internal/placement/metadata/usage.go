package metadata

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// From cluster version 7, each type records the nodes that had it in their configuration when they last registered.
// That tells a type that was removed from one whose nodes are all down, however long they have been down.

// usage is the record of one type.
type usage struct {
	// Tracked is false until a node has hosted the type under version 7.
	Tracked bool `cbor:"0,keyasint,omitempty"`
	// Nodes are ordered by their last registration, oldest first.
	Nodes []sharding.NodeID `cbor:"1,keyasint,omitempty"`
}

// maxAbsentUsers bounds the unregistered nodes in a record, for deployments in which node names change.
const maxAbsentUsers = 32

// Usage says which nodes have a type in their configuration, as a host or as a proxy.
type Usage struct {
	Running []sharding.NodeID // registered; sorted
	Absent  []sharding.NodeID // not registered, and not known to have removed the type; sorted
	// Tracked reports whether the log records the type's nodes. If not, Absent has all known nodes that are not
	// registered, and lacks those that the cluster no longer knows.
	Tracked bool
}

// Unused reports whether no node is known to have the type.
func (u Usage) Unused() bool { return len(u.Running)+len(u.Absent) == 0 }

// Usage returns the nodes that have a type. known are the nodes in the gossip list, whatever their status.
func (s *State) Usage(name sharding.TypeName, known []sharding.NodeID) (u Usage) {
	t := s.Type(name)
	if t == nil {
		return u
	}
	for _, n := range s.Slots() {
		if s.slots[n].reg.Region(name) != nil {
			u.Running = append(u.Running, s.slots[n].member.Node)
		}
	}
	suspects := t.usage.Nodes
	u.Tracked = t.usage.Tracked
	if !u.Tracked {
		suspects = slices.Clone(known)
		for _, p := range s.servers {
			suspects = append(suspects, p.Member.Node)
		}
	}
	for _, node := range suspects {
		if s.Newest(node) == 0 {
			u.Absent = append(u.Absent, node)
		} else if u.Tracked { // also if its region has stopped
			u.Running = append(u.Running, node)
		}
	}
	u.Running, u.Absent = sortedNodes(u.Running), sortedNodes(u.Absent)
	return u
}

func sortedNodes(nodes []sharding.NodeID) []sharding.NodeID {
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// StoreNodes returns the nodes that have in-sync replicas of a type, sorted.
func (s *State) StoreNodes(name sharding.TypeName) (nodes []sharding.NodeID) {
	t := s.Type(name)
	if t == nil {
		return nil
	}
	for i, at := range t.store {
		if at == 0 {
			continue
		}
		for _, store := range t.Replicas(uint32(i)).Set {
			nodes = append(nodes, s.NodeOfStore(store))
		}
	}
	return sortedNodes(nodes)
}

// trackUsage records that a node has exactly the types of some regions.
func (s *State) trackUsage(node sharding.NodeID, regions []protocol.RegionInfo) {
	if s.version < protocol.VersionOfDrops {
		return
	}
	has, hosts := map[sharding.TypeName]bool{}, map[sharding.TypeName]bool{}
	for i := range regions {
		has[regions[i].Type], hosts[regions[i].Type] = true, regions[i].Hosts || regions[i].Workers != nil
	}
	for _, t := range s.types {
		u := &t.usage
		u.Nodes = slices.DeleteFunc(u.Nodes, func(n sharding.NodeID) bool { return n == node })
		if has[t.name] {
			u.Nodes = append(s.withoutOldestAbsent(u.Nodes), node)
		}
		if hosts[t.name] && !u.Tracked {
			t.startTracking()
		}
		if len(u.Nodes) == 0 {
			u.Nodes = nil // as in a snapshot
		}
	}
}

// startTracking adds the absent nodes that have replicas of a type. They have not registered under version 7, so they
// may still have it.
func (t *Type) startTracking() {
	u := &t.usage
	absent := slices.DeleteFunc(t.cluster.StoreNodes(t.name), func(node sharding.NodeID) bool {
		return node == "" || t.cluster.Newest(node) != 0 || slices.Contains(u.Nodes, node)
	})
	u.Tracked, u.Nodes = true, append(absent, u.Nodes...)
}

func (s *State) withoutOldestAbsent(nodes []sharding.NodeID) []sharding.NodeID {
	absent := 0
	for i := len(nodes) - 1; i >= 0; i-- {
		if s.Newest(nodes[i]) != 0 {
			continue
		}
		absent++
		if absent > maxAbsentUsers {
			nodes = slices.Delete(nodes, i, i+1)
		}
	}
	return nodes
}

// trackMembers starts the records when version 7 is activated.
func (s *State) trackMembers() {
	for _, n := range s.Slots() {
		if node := s.slots[n].member.Node; s.Newest(node) == n {
			s.trackUsage(node, s.slots[n].reg.regions)
		}
	}
}

func (s *State) applyForgetNode(f *protocol.ForgetNode) Result {
	if s.Newest(f.Node) != 0 {
		return refuse(CodeConflict, "node %s is registered: stop it, and try again when it has failed", f.Node)
	}
	s.trackUsage(f.Node, nil)
	s.forgetDrain(f.Node)
	return Result{}
}
