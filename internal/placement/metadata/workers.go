package metadata

import (
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The shards of a worker type are owned by workers. A worker has a slot and a registration, as a node has, so shards,
// rules and pins treat both alike. But it belongs to its type alone: State.Slots and State.Newest know only nodes, and
// Type.Slots and Type.Newest know the possible owners of one type. So thousands of workers cost other types nothing,
// and a worker's name means nothing outside its type.
//
// Workers change by UpdateWorkers. Their shards have no handovers, and so go to their targets without a confirmation.
//
// The number of shards changes in two steps. Reshard sets a goal, which drains every worker. Once no shard has an
// owner, WorkerChanges.Resize replaces the shards.

// workerState is the replicated state of a worker type, besides the registrations.
type workerState struct {
	Settings protocol.WorkerSettings `cbor:"0,keyasint"` // see worker_settings.go
	// BaseEpoch is the highest epoch from before the number of shards last changed, or of a deleted name.
	BaseEpoch sharding.Epoch `cbor:"1,keyasint,omitempty"`
	Goal      uint32         `cbor:"2,keyasint,omitempty"` // the number of shards to come; 0: it does not change
	// Counts are the earlier numbers of shards, newest last. The files of nodes may still have one.
	Counts []uint32 `cbor:"3,keyasint,omitempty"`
	// Losses is nil until a lease has expired.
	Losses *WorkerLosses `cbor:"4,keyasint,omitempty" since:"14"`
}

const maxCounts = 256

// These reasons tell a new leader of a quarantine. The log stores them, so their wording must not change.
const (
	ReasonQuarantined = "it is in quarantine, because the workers that run it keep dying"
	ReasonTrial       = "it was in quarantine, and this worker had no other shards"
)

// workerIndex is derived, and is not in snapshots.
type workerIndex struct {
	slots    []uint32   // sorted by member; replaced rather than changed
	gone     []departed // all after goneFrom, oldest first, at most maxGone
	goneFrom uint64     // a log index
}

// HasWorkers reports whether it is a worker type.
func (t *Type) HasWorkers() bool { return t.workers != nil }

// OwnerNoun returns what a message calls the owners of its shards.
func (t *Type) OwnerNoun() string {
	if t.HasWorkers() {
		return "worker"
	}
	return "node"
}

// WorkerSettings returns those of a worker type.
func (t *Type) WorkerSettings() *protocol.WorkerSettings { return &t.workers.Settings }

// Resizing returns the number of shards that a worker type gets once all are stopped, or 0.
func (t *Type) Resizing() uint32 {
	if t.workers == nil {
		return 0
	}
	return t.workers.Goal
}

// Slots returns the slots of a worker type's workers, or else those of the nodes, sorted by member.
func (t *Type) Slots() []uint32 {
	if t.workers != nil {
		return t.workerIndex.slots
	}
	return t.cluster.Slots()
}

// Newest is State.Newest among the type's Slots.
func (t *Type) Newest(name sharding.NodeID) uint32 { return t.cluster.newestOf(t.Namesakes(name)) }

// Namesakes returns those of the type's Slots that have a name.
func (t *Type) Namesakes(name sharding.NodeID) []uint32 { return t.cluster.named(t.Slots(), name) }

// Capacity returns how many more shards a member may get.
func (t *Type) Capacity(slot uint32) int {
	if t.workers == nil {
		return sharding.MaxShards
	}
	return int(t.workers.Settings.MaxShards) - len(t.currentIndex().bySlot[slot])
}

// ShardChangedAt returns the index of the entry that last changed a shard.
func (t *Type) ShardChangedAt(i uint32) uint64 { return t.changedAt[i] }

// Index returns that of the entry that first registered the member.
func (r *Registration) Index() uint64 { return r.index }

// WorkerLease returns the length of a worker's lease, which never changes. It is 0 for a node.
func (r *Registration) WorkerLease() time.Duration {
	return time.Duration(r.workerLease) * time.Millisecond
}

func (r *Registration) isWorker() bool { return r != nil && r.workerLease > 0 }

// checkWorkers says why a node's region does not fit a type, as far as workers are concerned.
func (t *Type) checkWorkers(g *protocol.RegionInfo) string {
	switch {
	case t.workers != nil && (g.Workers == nil || g.Hosts):
		return fmt.Sprintf("%s is a worker type in this cluster: set entity = \"worker\", or give the type another "+
			"name", t.name)
	case t.workers == nil && g.Workers != nil:
		return fmt.Sprintf("%s has entities in this cluster, and this node's file makes it a worker type: set entity "+
			"back, give the type another name, or first run drover cluster drop-type %[1]s", t.name)
	case t.Named() != isNamed(g):
		return fmt.Sprintf("%s has worker.named = %t in this cluster, which cannot change: set it back, or give the "+
			"type another name", t.name, t.Named())
	}
	return ""
}

func isNamed(g *protocol.RegionInfo) bool { return g.Workers != nil && g.Workers.MaxNames > 0 }

// setWorker is setRegistration for a worker. reg is nil if it is gone.
func (t *Type) setWorker(n uint32, reg *Registration) {
	s, x := t.cluster, &t.workerIndex
	who := s.slots[n].member
	at := sort.Search(len(x.slots), func(k int) bool { return !s.slots[x.slots[k]].member.Less(who) })
	if reg == nil {
		x.slots = slices.Concat(x.slots[:at], x.slots[at+1:])
		x.gone = append(x.gone, departed{Member: who, Index: s.index})
		if len(x.gone) > maxGone {
			x.goneFrom, x.gone = x.gone[0].Index, x.gone[1:]
		}
	} else if s.slots[n].reg == nil {
		x.slots = slices.Concat(x.slots[:at], []uint32{n}, x.slots[at:])
	}
	s.slots[n].reg, t.changed = reg, s.index
}

// indexWorkers follows the restore of a snapshot.
func (s *State) indexWorkers() error {
	for n, at := range s.slots {
		if !at.reg.isWorker() {
			continue
		}
		var t *Type
		if len(at.reg.regions) == 1 {
			t = s.Type(at.reg.regions[0].Type)
		}
		if t == nil || t.workers == nil {
			return fmt.Errorf("worker %s has no worker type", at.member)
		}
		t.workerIndex.slots = append(t.workerIndex.slots, uint32(n))
	}
	for _, t := range s.types {
		s.sortSlots(t.workerIndex.slots)
		t.workerIndex.goneFrom = s.index
	}
	return nil
}
