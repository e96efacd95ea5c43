package metadata

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The state of a shard can be in several stores: its in-sync set. Package replication keeps them equal, and the log
// says which they are. The leader only says where a copy is wanted. The owner makes it, and asks for each change of the
// set (C2), except that a store which is evicted or given up leaves it without a request.
//
// A move is a copy and then a handoff. Each step is in the log, so any leader knows the next one:
//
//  1. PlanMoves gives a homed shard a target.
//  2. ChangeSets puts the target into the set, and the handoff begins.
//  3. CompleteHandOff gives the shard to the target, if that is still in the set.
//  4. ChangeSets takes the source out of the set.
//
// An owner ends a handoff only when all its records are committed, so the target has the last one by then. Until the
// handoff the owner serves, and a move that is given up leaves it as it was.

// CanCopyState reports whether the cluster's version lets state be copied.
func (s *State) CanCopyState() bool { return s.version >= protocol.VersionOfCopies }

// IsCopying reports whether a shard is served while its state is copied to a target.
func (t *Type) IsCopying(i uint32) bool { return t.state[i] == protocol.Homed && t.target[i] != 0 }

// StoreAt returns the store of a slot's member; zero: it has none, or is not registered.
func (s *State) StoreAt(n uint32) sharding.Incarnation {
	if reg := s.slots[n].reg; reg != nil {
		return reg.Info.Store
	}
	return sharding.Incarnation{}
}

// NodeOfStore names the node that has brought a store last.
func (s *State) NodeOfStore(store sharding.Incarnation) sharding.NodeID {
	if n := s.numbers[store]; n != 0 {
		return s.stores[n-1].Node
	}
	return ""
}

// Copies returns the record of a shard's replicas. It is nil if there is none, or no such shard.
func (t *Type) Copies(i uint32) *protocol.Copies {
	if i >= t.numShards {
		return nil
	}
	return t.copies[i]
}

// replicatedShards lists the shards that have copies.
func (t *Type) replicatedShards() (shards []uint32) {
	for i, c := range t.copies {
		if c != nil {
			shards = append(shards, uint32(i))
		}
	}
	return shards
}

// Replicas returns the copies of a shard, for setReplicas. Set is shared: it is replaced, never changed.
func (t *Type) Replicas(i uint32) protocol.Copies {
	if c := t.copies[i]; c != nil {
		return *c
	}
	return protocol.Copies{Set: []sharding.Incarnation{t.cluster.stores[t.store[i]-1].ID}}
}

// setReplicas replaces a shard's replicas. A new Number or Task outdates the owner's requests that are on their way.
func (t *Type) setReplicas(i uint32, c protocol.Copies) {
	was := t.Replicas(i)
	t.followMinimum(&c)
	if c.Former != nil {
		c.Former = slices.DeleteFunc(slices.Clone(c.Former), c.Has)
		if len(c.Former) == 0 || t.owner[i] != 0 && len(c.Set) > t.StandbysWanted() {
			c.Former = nil
		}
	}
	dropStalePreferred(&c)
	t.noteRemovals(&was, &c)
	if !slices.Equal(c.Set, was.Set) || c.Min != was.Min {
		c.Number = t.cluster.index
	}
	if c.Joiner() != was.Joiner() {
		c.Task = t.cluster.index
	}
	t.copies[i] = &c
	t.index.invalidate(i)
}

// replaceStandby puts a store in the place of a standby. A zero store leaves the place vacant.
func replaceStandby(c *protocol.Copies, old, with sharding.Incarnation) {
	switch {
	case !c.IsStandby(old):
	case c.Standby == old:
		c.Standby = with
	default:
		c.Second = with
	}
	if c.Standby.IsZero() {
		c.Standby, c.Second = c.Second, c.Standby
	}
}

func dropStandby(c *protocol.Copies, store sharding.Incarnation) {
	replaceStandby(c, store, sharding.Incarnation{})
}

// spareOf returns a store that is in the set only until a standby is in sync, or zero.
func (t *Type) spareOf(i uint32, c *protocol.Copies) sharding.Incarnation {
	for _, store := range c.Set {
		unwanted := !c.IsStandby(store) && store != c.Target
		notOwners := t.cluster.numbers[store] != t.store[i] && store != t.cluster.StoreAt(t.owner[i])
		if t.cluster.version >= protocol.VersionOfStandbyMoves && unwanted && notOwners {
			return store
		}
	}
	return sharding.Incarnation{}
}

// dropJoiner gives up a standby that is not in the set yet. If it was to replace one that still is, that one gets its
// place back in the same entry. Otherwise the owner could evict it as a spare before the leader names it again.
func (t *Type) dropJoiner(i uint32, c *protocol.Copies, store sharding.Incarnation) {
	var spare sharding.Incarnation
	if !c.Has(store) {
		spare = t.spareOf(i, c)
	}
	replaceStandby(c, store, spare)
}

// endStandbyMoves gives up the moves that a failure has overtaken: one whose copy has failed, and any of a shard with
// an absent replica, whose catch-up would have to wait for it. A move away from a slow or drained replica goes on.
func (t *Type) endStandbyMoves(i uint32, c *protocol.Copies, ch *protocol.SetChange) {
	for _, store := range c.Standbys() {
		spare := t.spareOf(i, c)
		if spare.IsZero() || c.Has(store) || slices.Contains(ch.Set, store) {
			continue
		}
		healthy := !slices.Contains(ch.Stalled, spare) && // Stalled: they no longer acknowledge the owner's writes
			t.Eligible(t.cluster.slots[t.cluster.MemberWithStore(spare, "")].member)
		blocksCatchUp := ch.Absent && c.Has(ch.Failed) && (healthy || spare == ch.Failed)
		if store == ch.Failed || blocksCatchUp {
			replaceStandby(c, store, spare)
		}
	}
}

// noteFormer records a store that drops out of the set.
func (s *State) noteFormer(c *protocol.Copies, store sharding.Incarnation) {
	if s.HasMinimum() && c.Has(store) {
		c.Former = append(slices.Clone(c.Former[max(len(c.Former)-protocol.MaxStandbys+1, 0):]), store)
	}
}

func without(stores []sharding.Incarnation, store sharding.Incarnation) []sharding.Incarnation {
	return slices.DeleteFunc(slices.Clone(stores), func(o sharding.Incarnation) bool { return o == store })
}

// trackStore returns the store of a member that is to get a copy. From now on the log knows how far that store has
// come.
func (s *State) trackStore(n uint32) sharding.Incarnation {
	s.storeNumber(s.StoreAt(n), s.slots[n].member.Node)
	return s.StoreAt(n)
}

// beginMove has the state of a shard copied to its target before the handoff, unless it is there. A worker may
// prepare it instead.
func (t *Type) beginMove(i uint32) {
	if t.Prepares(t.target[i]) && t.MayAwaitTarget(i) {
		t.state[i] = protocol.Homed
	}
	nothingToCopy := t.StoreOf(i) == 0 || t.target[i] == 0
	if nothingToCopy || !t.cluster.CanCopyState() || t.cluster.off.Stores {
		return
	}
	c := t.Replicas(i)
	c.Target = t.cluster.trackStore(t.target[i])
	t.setReplicas(i, c)
	if !c.Has(c.Target) {
		t.state[i] = protocol.Homed
	}
}

// abortMove ends a move that is being copied.
func (t *Type) abortMove(i uint32, why string) {
	why = fmt.Sprintf("the move to node %s was given up: %s", t.cluster.slots[t.target[i]].member.Node, why)
	t.target[i] = 0
	t.recordDecision(i, protocol.Decision{Cause: protocol.CauseAborted}, why)
}

// cancelObsoleteCopies cancels the planned copies that a change of the shard has outdated. It follows each such change.
func (t *Type) cancelObsoleteCopies(i uint32) {
	was := t.copies[i]
	if was == nil {
		return
	}
	c := *was
	if t.target[i] == 0 {
		c.Target = sharding.Incarnation{}
	}
	for _, store := range was.Standbys() {
		if t.owner[i] == 0 && !c.Has(store) && !t.cluster.off.Inherit {
			t.dropJoiner(i, &c, store)
		}
	}
	if c.Target != was.Target || c.Standby != was.Standby || c.Second != was.Second {
		t.setReplicas(i, c)
	}
}

// adoptStore makes the store of a new owner the shard's own. The former one takes the place of a standby that has taken
// over, or that has no copy yet.
func (t *Type) adoptStore(i uint32, owner uint32) {
	s := t.cluster
	former, store := t.store[i], s.StoreAt(owner)
	if former != 0 && t.copies[i] == nil {
		return
	}
	t.store[i] = s.storeNumber(store, s.slots[owner].member.Node)
	least, dropped := t.minimum.ofNewShard(), s.Dropped(t.name).Index
	needsNoRecord := t.copies[i] == nil && least == 1 && dropped == 0
	if former == t.store[i] || needsNoRecord {
		return
	}
	c := t.Replicas(i)
	c.Life = max(c.Life, dropped) // see drop.go
	if former != 0 {
		t.notePreferred(i, &c, s.stores[former-1].ID, store)
	}
	joins := slices.IndexFunc(c.Standbys(), func(standby sharding.Incarnation) bool { return !c.Has(standby) })
	switch {
	case former == 0:
		c.Set = []sharding.Incarnation{store}
		if least > 1 {
			c.Min, c.Fresh = least, true
		}
	case c.IsStandby(store):
		replaceStandby(&c, store, s.stores[former-1].ID)
	case joins >= 0 && !c.IsStandby(s.stores[former-1].ID):
		replaceStandby(&c, c.Standbys()[joins], s.stores[former-1].ID)
	}
	t.setReplicas(i, c)
}

// stopCopying ends the copying to a member that is gone or drains, and the moves from one that ends.
func (t *Type) stopCopying(n uint32, why string) {
	store, reg := t.cluster.StoreAt(n), t.cluster.slots[n].reg
	x := t.currentIndex()
	for _, i := range union(x.byStore[store], x.bySlot[n]) {
		if t.copies[i] == nil {
			continue
		}
		c := *t.copies[i]
		drained := t.Node(n).Drains && !reg.Ends && slices.Contains(c.Former, store)
		joins := drained || c.IsStandby(store) && !c.Has(store)
		moves := t.IsCopying(i) && (t.target[i] == n || t.owner[i] == n && reg.Ends)
		fencedMove := t.cluster.version >= protocol.VersionOfSafeDefaults &&
			t.state[i] == protocol.Fenced && t.target[i] == n && !c.Has(store)
		if joins {
			t.dropJoiner(i, &c, store)
			if drained {
				c.Former = slices.Clip(without(c.Former, store))
			}
			t.setReplicas(i, c)
		}
		if moves {
			t.abortMove(i, fmt.Sprintf("node %s %s", t.cluster.slots[n].member.Node, why))
		}
		if fencedMove { // its owner copies until it has stopped; the fence remains the shard's last decision
			t.target[i] = 0
		}
		if joins || moves || fencedMove {
			t.touch(i)
		}
	}
}

// renumberJoins follows a new process of a store. It may have lost what an earlier one had copied, so a request to
// admit it that is still on its way must fail.
func (s *State) renumberJoins(store sharding.Incarnation) {
	if store.IsZero() || !s.HasMinimum() {
		return
	}
	for _, t := range s.types {
		for _, i := range union(t.currentIndex().byStore[store]) {
			if c := *t.copies[i]; c.Joiner() == store {
				c.Task = s.index
				t.copies[i] = &c
				t.touch(i)
			}
		}
	}
}

func (t *Type) applyChangeSets(e *protocol.ChangeSets) Result {
	for k := range e.Changes {
		if ch := &e.Changes[k]; t.MayChangeReplicas(ch) {
			t.changeSet(uint32(ch.Shard), ch)
		}
	}
	return t.requireChange("sets")
}

// MayChangeReplicas reports whether a request is that of the present owner about the present set, that it keeps the
// owner's copy or yields to another, and that it adds none but the joiner's (C2).
func (t *Type) MayChangeReplicas(ch *protocol.SetChange) bool {
	i := uint32(ch.Shard)
	c := t.Copies(i)
	if c == nil || t.owner[i] == 0 || t.store[i] == 0 {
		return false
	}
	own := t.cluster.StoreAt(t.owner[i])
	yields := ch.Failed == own && len(ch.Set) > 0 && c.Has(ch.Set[0])
	if !yields && !slices.Contains(ch.Set, own) {
		return false
	}
	badSuccessor := ch.Heir == own || !c.Has(ch.Heir) || !slices.Contains(ch.Set, ch.Heir)
	if !ch.Heir.IsZero() && (badSuccessor || t.state[i] == protocol.Fenced) {
		return false
	}
	if next := t.cluster.stores[t.store[i]-1].ID; next != own && !slices.Contains(ch.Set, next) {
		return false // the shard was handed over to that store, which gets it once this owner has stopped
	}
	if t.cluster.off.StaleSets {
		return true
	}
	for k, store := range ch.Set {
		uninvited := !c.Has(store) && store != c.Joiner()
		if store.IsZero() || uninvited || slices.Contains(ch.Set[:k], store) {
			return false
		}
	}
	return t.Owns(i, ch.Epoch) && ch.Number == c.Number && ch.Task == c.Task
}

func (t *Type) changeSet(i uint32, ch *protocol.SetChange) {
	s := t.cluster
	c := *t.copies[i]
	leaves := func(store sharding.Incarnation) bool {
		return !store.IsZero() && (store == ch.Failed || c.Has(store)) && !slices.Contains(ch.Set, store)
	}
	own := s.StoreAt(t.owner[i])
	t.endStandbyMoves(i, &c, ch)
	for _, store := range c.Standbys() {
		if leaves(store) {
			s.noteFormer(&c, store)
			dropStandby(&c, store)
		}
	}
	if leaves(c.Target) {
		t.abortMove(i, ch.Why)
	}
	successor, standby := ch.Heir, own
	if leaves(own) {
		s.noteFormer(&c, own)
		successor, standby = ch.Set[0], sharding.Incarnation{}
	}
	c.Set = slices.Clone(ch.Set)
	if !successor.IsZero() { // it gets the shard once this owner has stopped
		replaceStandby(&c, successor, standby)
		if !s.HasMinimum() {
			c.Standby = sharding.Incarnation{}
		}
		t.store[i], t.target[i], c.Preferred = s.numbers[successor], 0, sharding.Incarnation{}
		t.trackInherited(i, s.MemberWithStore(successor, ""), true)
		t.state[i], t.fenced[i] = protocol.Fenced, s.index
	}
	t.setReplicas(i, c)
	if t.IsCopying(i) && c.Has(c.Target) {
		t.state[i] = protocol.Moving
		if s.off.Fence {
			t.grant(i, t.target[i])
		}
	}
	t.touch(i)
}

func (t *Type) applyPlanStandbys(e *protocol.PlanStandbys) Result {
	s := t.cluster
	for _, p := range e.Standbys {
		i := uint32(p.Shard)
		if !t.Owns(i, p.Epoch) || t.StoreOf(i) == 0 {
			continue
		}
		was := t.Replicas(i)
		c := was
		c.Standby, c.Second = p.Store, p.Second
		unfit := func(store sharding.Incarnation) bool {
			return store == s.StoreAt(t.owner[i]) ||
				!(was.IsStandby(store) && s.HasMinimum()) && !t.Eligible(s.slots[s.MemberWithStore(store, "")].member)
		}
		malformed := !c.Second.IsZero() && (c.Standby.IsZero() || c.Standby == c.Second)
		if malformed || slices.ContainsFunc(c.Standbys(), unfit) {
			continue
		}
		for _, store := range c.Standbys() {
			if n := s.MemberWithStore(store, ""); n != 0 {
				s.trackStore(n)
			}
			wasSpare := was.Has(store) && !was.IsStandby(store)
			// The owner may have asked to evict this replica as a spare. A new task outdates that request, but would
			// also restart a copy in progress.
			if wasSpare && c.Joiner().IsZero() && s.version >= protocol.VersionOfRecovery {
				c.Task = s.index
			}
		}
		t.setReplicas(i, c)
		t.touch(i)
	}
	return t.requireChange("standbys")
}

func (t *Type) applyAbortMove(e *protocol.AbortMove) Result {
	i := uint32(e.Shard)
	c := t.Copies(i)
	prepares := t.workers != nil && i < t.numShards
	if c == nil && !prepares || !t.IsCopying(i) || c != nil && c.Task != e.Task {
		return refuse(CodeConflict, "the state of shard %d of %s is not being copied any more: only a new move "+
			"leads back", e.Shard, e.Type)
	}
	t.abortMove(i, "an operator has ended it")
	t.touch(i)
	return Result{}
}

// StandbysWanted is the most that the file of any host asks for, so a rolling restart raises it at its first node, and
// lowers it at its last. It is never too few for min_replicas.
func (t *Type) StandbysWanted() int {
	s := t.cluster
	cache := s.memberIndex().standbys
	asked, known := cache[t]
	if !known {
		for _, n := range s.Slots() {
			if g := s.slots[n].reg.Region(t.name); g != nil && g.Hosts {
				asked = max(asked, int(g.Standby))
				if g.DefaultStandby {
					asked = max(asked, t.defaultStandbys())
				}
				if asked >= protocol.MaxStandbys {
					break
				}
			}
		}
		cache[t] = asked
	}
	wanted := max(asked, int(t.minimum.value())-1)
	if !s.HasMinimum() {
		return min(wanted, 1)
	}
	return min(wanted, protocol.MaxStandbys)
}

// isSettled reports whether a shard is served, and that its set is its owner and its standbys.
func (t *Type) isSettled(i uint32) bool {
	c := t.copies[i]
	return t.state[i] == protocol.Homed && t.target[i] == 0 &&
		(c == nil || c.Joiner().IsZero() && len(c.Former) == 0 && len(c.Set) == 1+len(c.Standbys()))
}
