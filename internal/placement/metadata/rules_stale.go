package metadata

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A replica that is no longer in sync is stale. Its node keeps it until it is replaced, and deletes it about ten
// seconds later, but only while it runs. So each type notes when the shard map last removed a replica from each node.
// If the node stops too soon after that, the note stays until the node returns or is forgotten.

const (
	versionOfRemovals = 11
	// A node has deleted a replica if it shuts down deletionTime after the removal. One that fails may have been dead
	// long before it is deregistered.
	deletionTime, deletionTimeOfFailed = 15 * time.Second, 6 * time.Minute
)

// removal counts the replicas that a node may not have deleted yet.
type removal struct {
	Node     sharding.NodeID `cbor:"0,keyasint"`
	Replicas uint32          `cbor:"1,keyasint"` // an upper bound
	At       int64           `cbor:"2,keyasint"` // of the latest removal, or of the node's return; as State.now
}

func (r *rules) findRemoval(node sharding.NodeID) (int, bool) {
	return slices.BinarySearchFunc(r.Removals, node, func(r removal, node sharding.NodeID) int {
		return cmp.Compare(r.Node, node)
	})
}

// noteRemovals follows each change of a shard's replicas.
func (t *Type) noteRemovals(was, now *protocol.Copies) {
	if t.cluster.version < versionOfRemovals {
		return
	}
	for _, stores := range [][]sharding.Incarnation{was.Set, was.Former, {was.Joiner()}} {
		for _, store := range stores {
			removed := !now.Has(store) && now.Joiner() != store && !slices.Contains(now.Former, store)
			if !store.IsZero() && removed {
				t.noteRemoval(t.cluster.NodeOfStore(store))
			}
		}
	}
}

func (t *Type) noteRemoval(node sharding.NodeID) {
	k, found := t.rules.findRemoval(node)
	if !found {
		t.rules.Removals = slices.Insert(t.rules.Removals, k, removal{Node: node})
	}
	r := &t.rules.Removals[k]
	if t.cluster.Newest(node) != 0 && t.cluster.now-r.At > deletionTimeOfFailed.Milliseconds() {
		r.Replicas = 0
	}
	r.Replicas, r.At = min(r.Replicas+1, t.numShards), t.cluster.now
}

// resumeRemovals follows the registration of a new process, which begins the deletions again.
func (s *State) resumeRemovals(node sharding.NodeID) {
	for _, t := range s.types {
		if k, found := t.rules.findRemoval(node); found {
			t.rules.Removals[k].At = s.now
		}
	}
}

// expireRemovals follows a deregistration. It drops what the node has had time to delete, and the forgotten nodes.
func (s *State) expireRemovals(d *protocol.Deregister) {
	enough := deletionTimeOfFailed
	if d.Cause == protocol.CauseStopped {
		enough = deletionTime
	}
	for _, t := range s.types {
		t.rules.Removals = slices.DeleteFunc(t.rules.Removals, func(r removal) bool {
			return r.Node == d.Member.Node && s.now-r.At > enough.Milliseconds() ||
				s.Newest(r.Node) == 0 && !slices.Contains(t.usage.Nodes, r.Node)
		})
		if len(t.rules.Removals) == 0 {
			t.rules.Removals = nil // as in a snapshot
		}
	}
}

// A node that stops keeps its replicas on its disk. Its store remembers its labels, so that they still count as
// violations.

// storeLabels are the labels that the node of a store had when it was last deregistered. They are replaced and never
// changed.
type storeLabels struct {
	Zone string            `cbor:"0,keyasint,omitempty"`
	Tags map[string]string `cbor:"1,keyasint,omitempty"`
}

// rememberLabels precedes the deregistration of a member.
func (s *State) rememberLabels(n uint32) {
	if at := s.numbers[s.StoreAt(n)]; at != 0 && s.version >= protocol.VersionOfRecovery {
		labels := s.labelsOf(n)
		s.stores[at-1].labels = &storeLabels{Zone: labels.Zone, Tags: labels.Tags}
	}
}
