package metadata

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Shard is the state of one shard.
type Shard struct {
	State    protocol.ShardState
	Owner    uint32 // a slot; 0: none
	Target   uint32 // likewise
	Epoch    sharding.Epoch
	HasState bool             // in the store of some node
	Copies   *protocol.Copies // nil if its only replica needs no record: see Type.copies
}

// Copying reports whether the shard is served while its state is copied to the target of a move.
func (s Shard) Copying() bool { return s.State == protocol.Homed && s.Target != 0 }

// The nodes of a Placement that are not indices.
const (
	OtherNode = -1
	NoNode    = -2
)

// Placement has the nodes of a shard's replicas: see Type.Layout.
type Placement struct {
	Shard    uint32
	Owner    int
	Standbys [protocol.MaxStandbys]int
	Settled  bool
}

// Name returns the name of the type.
func (t *Type) Name() sharding.TypeName { return t.name }

// NumShards returns the number of shards, including aliases.
func (t *Type) NumShards() uint32 { return t.numShards }

// Resharding reports whether the number of shards is changing.
func (t *Type) Resharding() bool { return t.IsDoubling() && !t.reshard.Paused || t.Resizing() != 0 }

// HasStandbys reports whether any shard has a record of its replicas, as each with a standby does.
func (t *Type) HasStandbys() bool { return len(t.currentIndex().byStore) > 0 }

// AnyServed reports whether some shard is Homed.
func (t *Type) AnyServed() bool { return slices.Contains(t.state, protocol.Homed) }

// Strategy returns the active strategy and its number. The number is 0 if there has never been one.
func (t *Type) Strategy() (uint64, *protocol.StrategySpec) {
	return t.strategy.Seq, &t.strategy.Spec
}

// LastPass returns the log index, seed and time of the last rebalance.
func (t *Type) LastPass() (index, seed uint64, now int64) {
	return t.pass.Index, t.pass.Seed, t.pass.Now
}

// HasRequire reports whether the type has the rule require.
func (t *Type) HasRequire() bool { return len(t.parsed.Require) > 0 }

// HasPreference reports whether the type has the rule prefer.
func (t *Type) HasPreference() bool { return len(t.parsed.Prefer) > 0 }

// LeastCounted returns how many replicas of each shard require wants on counted nodes, or 0.
func (t *Type) LeastCounted() int {
	least, _ := t.parsed.Require.Count()
	return least
}

// Shard returns the state of one shard.
func (t *Type) Shard(i uint32) Shard {
	return Shard{
		State: t.state[i], Owner: t.owner[i], Target: t.target[i], Epoch: t.epoch[i], HasState: t.StoreOf(i) != 0,
		Copies: t.copies[i],
	}
}

// Owners returns the slot of each shard's owner.
func (t *Type) Owners() []uint32 { return t.owner }

// ShardsOf returns the shards that a node owns or is the target of, in ascending order.
func (t *Type) ShardsOf(slot uint32) []uint32 {
	x := t.currentIndex()
	if x.sorted[slot] == nil && len(x.bySlot[slot]) > 0 {
		x.sorted[slot] = union(x.bySlot[slot])
	}
	return slices.Clone(x.sorted[slot])
}

// Pinned returns the pinned shards in ascending order.
func (t *Type) Pinned() []uint32 { return sortedKeys(t.pins) }

// Held reports whether a pin or a split keeps a shard on its owner.
func (t *Type) Held(i uint32) bool { return placementView{s: t.cluster, t: t}.Pinned(i) }

// Parent returns the shard from which a shard is being split, if it does not serve its entities yet.
func (t *Type) Parent(i uint32) (parent uint32, splitting bool) {
	return i - t.Parents(), t.IsAlias(i)
}

// Aborted reports whether the last decision about a shard was to abort its move, and why.
func (t *Type) Aborted(i uint32) (reason string, aborted bool) {
	return t.reasons[i], t.LastCause(i) == protocol.CauseAborted
}

// Layout calls a function for each shard that has an owner and has or had a standby, until that returns false. The
// nodes are indices of stores, OtherNode or NoNode.
func (t *Type) Layout(stores []sharding.Incarnation, visit func(Placement) bool) {
	s := t.cluster
	byNumber := slices.Repeat([]int{OtherNode}, len(s.stores)+1)
	for n, store := range stores {
		if number := s.numbers[store]; number != 0 {
			byNumber[number] = n
		}
	}
	bySlot := make([]int, len(s.slots))
	for n := range bySlot {
		bySlot[n] = byNumber[s.numbers[s.StoreAt(uint32(n))]]
	}
	byNumber[0] = NoNode
	shards := t.currentIndex().shards
	for i := range shards {
		e := &shards[i]
		if e.owner == 0 || e.standbys[0] == 0 && !e.hasFormer {
			continue
		}
		p := Placement{Shard: uint32(i), Owner: bySlot[e.owner], Settled: e.settled}
		for k, number := range e.standbys {
			p.Standbys[k] = byNumber[number]
		}
		if !visit(p) {
			return
		}
	}
}

// NodeOf is Node for a member. Like the methods below, it returns the zero Node if it finds none.
func (t *Type) NodeOf(who sharding.Member) *Node { return t.Node(t.cluster.lookup[who]) }

// NodeNamed returns the newest registered process of a node.
func (t *Type) NodeNamed(name sharding.NodeID) *Node { return t.Node(t.Newest(name)) }

// NodeWith returns the registered process that has a store.
func (t *Type) NodeWith(store sharding.Incarnation) *Node {
	return t.Node(t.cluster.MemberWithStore(store, ""))
}

// LastNodeWith returns the newest process of the node that had a store last. It may have another store now.
func (t *Type) LastNodeWith(store sharding.Incarnation) *Node {
	return t.NodeNamed(t.cluster.NodeOfStore(store))
}

// Cluster returns the state of which the type is a part.
func (t *Type) Cluster() *State { return t.cluster }

// Dropped reports whether the type has been removed from the state.
func (t *Type) Dropped() bool { return t.dropped }

// ChangedAt returns the index of the last entry that changed the type's part of the shard map.
func (t *Type) ChangedAt() uint64 { return t.changed }

// PlacesEagerly reports whether all shards should get owners, unasked, now that so many nodes are there.
func (t *Type) PlacesEagerly(nodes int) bool { return t.eager && uint32(nodes) >= t.expect }

// ColocateWith returns the type that the rule colocate_with names, even if the rule is not in force.
func (t *Type) ColocateWith() sharding.TypeName { return t.rules.ColocateWith }

// State returns Shard(i).State. Loops over all shards use this and the next methods, which read one column each.
func (t *Type) State(i uint32) protocol.ShardState { return t.state[i] }

// Owner returns the slot of a shard's owner, or 0.
func (t *Type) Owner(i uint32) uint32 { return t.owner[i] }

// Target returns the slot to which a shard is moving, or 0.
func (t *Type) Target(i uint32) uint32 { return t.target[i] }

// Epoch returns the epoch of a shard's last grant, or 0.
func (t *Type) Epoch(i uint32) sharding.Epoch { return t.epoch[i] }

// GrantedAt returns the index of the entry with a shard's last grant, or 0.
func (t *Type) GrantedAt(i uint32) uint64 { return t.granted[i] }

// FencedAt returns the index of the entry that fenced a shard, or 0 if it is not fenced.
func (t *Type) FencedAt(i uint32) uint64 { return t.fenced[i] }

// AnyFenced reports whether some shard is fenced.
func (t *Type) AnyFenced() bool { return len(t.fenced) > 0 }

// Handover returns the handover that a shard's next owner has not confirmed yet, if there is one.
func (t *Type) Handover(i uint32) ([]protocol.SenderSeq, bool) {
	senders, exists := t.handovers[i]
	return senders, exists
}

// RequestedPin is like Pin, but also returns a forbidden node.
func (t *Type) RequestedPin(i uint32) sharding.NodeID { return t.pins[i] }

// Reason returns what the last decision said of a shard.
func (t *Type) Reason(i uint32) string { return t.reasons[i] }

// Settled reports whether a shard is served, and its in-sync set is exactly its owner and its standbys.
func (t *Type) Settled(i uint32) bool { return t.index.shards[i].settled }

// HasPreferred reports whether a shard is to return to the store of an earlier owner.
func (t *Type) HasPreferred(i uint32) bool { return t.index.shards[i].hasPreferred }

// Standbys returns the store numbers of a shard's standbys, or 0, and whether each is in sync.
func (t *Type) Standbys(i uint32) (stores [protocol.MaxStandbys]uint32, inSync [protocol.MaxStandbys]bool) {
	return t.index.shards[i].standbys, t.index.shards[i].inSync
}

// UnorderedShardsOf is ShardsOf without the cost of sorting.
func (t *Type) UnorderedShardsOf(slot uint32) map[uint32]struct{} { return t.index.bySlot[slot] }

// HasReplicaIn reports whether a store is in the in-sync set of some replicated shard.
func (t *Type) HasReplicaIn(store sharding.Incarnation) bool {
	return slices.ContainsFunc(union(t.index.byStore[store]), func(i uint32) bool { return t.copies[i].Has(store) })
}

// ReshardPaused reports whether no further split may begin.
func (t *Type) ReshardPaused() bool { return t.reshard.Paused }

// ActiveSplits returns the children whose splits have begun and are not done, in ascending order.
func (t *Type) ActiveSplits() []uint32 { return sortedKeys(t.splits.active) }

// SplitCounts counts the splits in all doublings of the reshard in progress.
func (t *Type) SplitCounts() (all, done uint32) {
	return t.Goal() - t.reshard.From, t.Parents() - t.reshard.From + t.splits.done
}

// HandedOver is the set of the shards in t.handovers, for who goes through all
// shards: looking each up in a map takes longer than all else.
func (t *Type) HandedOver() ShardSet {
	if len(t.handovers) == 0 {
		return nil
	}
	s := make(ShardSet, (t.numShards+63)/64)
	for i := range t.handovers { // unordered: into a set
		s.Add(i)
	}
	return s
}

// SharesRows reports whether a split has switched, but the parent still stores the rows of the child.
func (t *Type) SharesRows(i uint32) bool {
	if !t.IsDoubling() {
		return false
	}
	state := t.reshard.Splits[i%t.Parents()]
	return state >= protocol.SplitSwitched && state < protocol.SplitCleaned
}
