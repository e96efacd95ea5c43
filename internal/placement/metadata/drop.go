package metadata

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Dropping a type replaces it with a tombstone, which stays and is part of every full shard map. Nodes delete the
// state when they see it (internal/storage/drop). A new type of that name does not depend on how far they have come:
//
//   - Its epochs lie above the tombstone's Fence, which is an epoch here, and not a log index.
//   - Each embedded shard starts with the tombstone's index as its Life, so a replica of the old type is wiped before
//     it is used, and a deletion can tell the two apart.
//   - The rows of an external database have no such mark. The name is blocked until FinishDrop says that they are gone.

// maxDrops bounds the names that have a tombstone.
const maxDrops = 1024

// DropType is a request to delete a type and its state.
type DropType struct {
	Type  sharding.TypeName
	Known []sharding.NodeID // the nodes in the gossip list: see State.Usage
	Down  []sharding.NodeID // those of them that have left or failed; this only changes the text of a refusal
}

// Dropped returns the tombstone of a name, or the zero value. A new type may have the name.
func (s *State) Dropped(name sharding.TypeName) protocol.Drop {
	if i, found := s.findDrop(name); found {
		return s.drops[i]
	}
	return protocol.Drop{}
}

func (s *State) findDrop(name sharding.TypeName) (int, bool) {
	return slices.BinarySearchFunc(s.drops, name, func(d protocol.Drop, name sharding.TypeName) int {
		return cmp.Compare(d.Type, name)
	})
}

// MayDrop returns why a type cannot be dropped now. The Code is empty if it can, or if it is dropped already.
func (s *State) MayDrop(q DropType) Result {
	_, hasTombstone := s.findDrop(q.Type)
	t, r := s.FindType(q.Type)
	switch u := s.Usage(q.Type, q.Known); {
	case t == nil && hasTombstone:
		return Result{}
	case t == nil:
		return r
	case s.version < protocol.VersionOfDrops:
		return refuse(CodeConflict, "dropping a type needs cluster version %d, and version %d is active: run "+
			"drover cluster upgrade", protocol.VersionOfDrops, s.version)
	case !u.Unused():
		return refuse(CodeConflict, "%s", q.blockedBy(u))
	case len(t.workerIndex.slots) > 0: // they hold leases, which a new type of that name would not know
		return refuse(CodeConflict, "type %s still has %s: stop them first; drover cluster workers %[1]s lists them",
			q.Type, Count(len(t.Slots()), "worker"))
	case len(s.FollowersOf(q.Type)) > 0:
		return refuse(CodeConflict, "type %s follows %s: first drop that, or run drover cluster set "+
			"type.%[1]s.colocate_with ''", s.FollowersOf(q.Type)[0].name, q.Type)
	case s.restoring.UnderWay():
		return refuse(CodeConflict, "the restore of backup %s is not finished: run drover cluster restore with it "+
			"again first", s.restoring.Backup)
	case !hasTombstone && len(s.drops) >= maxDrops:
		return refuse(CodeConflict, "a cluster can drop at most %d different type names: restore a backup into a "+
			"new cluster", maxDrops)
	}
	return Result{}
}

// blockedBy names the nodes that may have the type, with the next step for those that run and those that are down.
func (q DropType) blockedBy(u Usage) string {
	var running []sharding.NodeID
	var reasons []string
	for _, node := range u.Running {
		if slices.Contains(q.Down, node) {
			u.Absent = append(u.Absent, node)
		} else {
			running = append(running, node)
		}
	}
	if len(running) > 0 {
		reasons = append(reasons, fmt.Sprintf("type %s is in the node.toml of %s: remove it there and restart first",
			q.Type, nodeList(running)))
	}
	if len(u.Absent) > 0 {
		reasons = append(reasons, fmt.Sprintf("type %s may be in the node.toml of absent %s: start each node that is "+
			"down without the type, or run drover cluster forget NODE if it is gone for good", q.Type,
			nodeList(sortedNodes(u.Absent))))
	}
	return strings.Join(reasons, "; ")
}

func nodeList(nodes []sharding.NodeID) string {
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = string(n)
	}
	if len(names) == 1 {
		return "node " + names[0]
	}
	return "nodes " + strings.Join(names, ", ")
}

func (s *State) applyDropType(e *protocol.DropType) Result {
	t := s.Type(e.Type)
	if r := s.MayDrop(DropType{Type: e.Type}); r.Code != "" || t == nil {
		return r
	}
	d := protocol.Drop{
		Type: t.name, Index: s.index, Fence: max(slices.Max(t.epoch), t.baseEpoch()) + 1,
		Pending: t.persistence != "" && !t.HasReplicas(), Database: t.database,
	}
	if i, found := s.findDrop(t.name); found {
		s.drops[i] = d
	} else {
		s.drops = slices.Insert(s.drops, i, d)
	}
	t.dropped = true
	s.types = slices.DeleteFunc(s.types, func(other *Type) bool { return other == t })
	for _, n := range s.Slots() {
		if i := slices.Index(s.slots[n].reg.drainingTypes, t.name); i >= 0 {
			c := *s.slots[n].reg
			c.drainingTypes = slices.Concat(c.drainingTypes[:i], c.drainingTypes[i+1:])
			s.setRegistration(n, &c)
		}
	}
	s.tombstonesChanged()
	return Result{}
}

// tombstonesChanged makes the next update of each node a full map, since a delta cannot remove a type.
func (s *State) tombstonesChanged() {
	s.goneFrom = s.index
	s.mapChanged()
}

func (s *State) applyFinishDrop(e *protocol.FinishDrop) Result {
	if i, found := s.findDrop(e.Type); found && s.drops[i].Pending && s.drops[i].Index == e.Index {
		s.drops[i].Pending, s.drops[i].Database = false, sharding.Incarnation{}
		s.tombstonesChanged()
	}
	return Result{}
}
