package coordinator

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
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

// StaleReplicas is an upper bound of the replicas that a forbidden node has on its disk, but not in sync.
type StaleReplicas struct {
	Node     sharding.NodeID
	Replicas int
}

func (r *rules) findRemoval(node sharding.NodeID) (int, bool) {
	return slices.BinarySearchFunc(r.Removals, node, func(r removal, node sharding.NodeID) int {
		return cmp.Compare(r.Node, node)
	})
}

// noteRemovals follows each change of a shard's replicas.
func (s *State) noteRemovals(t *typeState, was, now *protocol.Copies) {
	if s.version < versionOfRemovals {
		return
	}
	for _, stores := range [][]sharding.Incarnation{was.Set, was.Former, {was.Joiner()}} {
		for _, store := range stores {
			if !store.IsZero() && !now.Has(store) && now.Joiner() != store && !slices.Contains(now.Former, store) {
				s.noteRemoval(t, s.nodeOf(store))
			}
		}
	}
}

func (s *State) noteRemoval(t *typeState, node sharding.NodeID) {
	k, found := t.rules.findRemoval(node)
	if !found {
		t.rules.Removals = slices.Insert(t.rules.Removals, k, removal{Node: node})
	}
	r := &t.rules.Removals[k]
	if s.newest(node) != 0 && s.now-r.At > deletionTimeOfFailed.Milliseconds() {
		r.Replicas = 0
	}
	r.Replicas, r.At = min(r.Replicas+1, t.numShards), s.now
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
				s.newest(r.Node) == 0 && !slices.Contains(t.usage.Nodes, r.Node)
		})
		if len(t.rules.Removals) == 0 {
			t.rules.Removals = nil // as in a snapshot
		}
	}
}

// staleReplicas returns those of the nodes that some rules forbid, by node.
func (s *State) staleReplicas(t *typeState, under selector.Rules) (stale []StaleReplicas) {
	former := map[sharding.Incarnation]int{}
	for _, c := range t.copies {
		if c == nil {
			continue
		}
		for _, store := range c.Former {
			former[store]++
		}
	}
	latest := map[sharding.NodeID]store{}
	for _, at := range s.stores {
		at.lost = false // a disk that was given up still has its data
		latest[at.node] = at
	}
	for _, node := range sortedNodes(slices.Clone(t.usage.Nodes)) {
		n, at, replicas := s.newest(node), latest[node], 0
		switch {
		case n != 0 && !under.Permits(s.labelsOf(n)):
			replicas = former[s.storeAt(n)]
		case n == 0 && at.isForbidden(under):
			replicas = former[at.id]
			if k, found := t.rules.findRemoval(node); found {
				replicas += int(t.rules.Removals[k].Replicas)
			}
		}
		if replicas > 0 {
			stale = append(stale, StaleReplicas{node, min(replicas, int(t.numShards))})
		}
	}
	return stale
}
