package metadata

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The successor of an owner is chosen when an entry is applied (failOver), from replicated state alone. The candidates
// are the hosts that have a store of the in-sync set and are not shutting down. The first difference decides:
//
//  1. the lower SuccessorSeverity, ignoring Slow: Healthy, Unwritable, Relays, CutOff, Failing (see health.go);
//  2. a node that the require rule permits;
//  3. a node that is not Slow, which means a slow disk, packet loss or a faulty clock;
//  4. the store of the last owner, as after a restart, or the one that it has named when it gave the shard up;
//  5. the better rank by the prefer rule, and then the earlier place in the in-sync set.
//
// A store that loses a shard to a fault becomes its preferred store, to which the leader later moves it back.
// That is unrelated to the prefer rule.

// SuccessorSeverity orders the replicas of a shard. It is their severity, with two exceptions. A node that is
// unresponsive (seems to have crashed) or cannot reach the leader comes last. One whose service fails is Relays,
// ahead of one that some nodes cannot reach, if there is a working host to which it can copy the shard.
func (t *Type) SuccessorSeverity(n uint32) Severity {
	s := t.cluster
	grade := t.severityAt(n)
	works := func(other uint32) bool {
		return t.severityAt(other) <= Slow && t.Eligible(s.slots[other].member)
	}
	switch {
	case s.ConditionsAt(n).Unresponsive(),
		slices.ContainsFunc(s.ConditionsAt(n), func(c protocol.Condition) bool { return c.FromLeader }):
		return ^Healthy
	case grade&^Slow == Failing && slices.ContainsFunc(s.Slots(), works):
		return Relays | grade&Slow
	}
	return grade
}

// notePreferred follows a change of the owner's store.
func (t *Type) notePreferred(i uint32, c *protocol.Copies, former, store sharding.Incarnation) {
	s := t.cluster
	n := s.MemberWithStore(former, "")
	awaitsPreferred := s.HasRules() && c.Preferred != store && !c.Preferred.IsZero()
	switch left := n == 0 || s.Departing(n) || t.severityAt(n).Sheds(); {
	case awaitsPreferred && c.IsStandby(store) &&
		t.LastCause(i) == protocol.CauseRebalance: // a promotion only bridges the time until it returns
	case !s.HasMinimum() || !left || c.Preferred == store:
		c.Preferred = sharding.Incarnation{}
	case c.Preferred.IsZero():
		c.Preferred = former
	}
}

// dropStalePreferred forgets a preferred store that has no replica any more.
func dropStalePreferred(c *protocol.Copies) {
	if !c.Has(c.Preferred) && !c.IsStandby(c.Preferred) && !slices.Contains(c.Former, c.Preferred) {
		c.Preferred = sharding.Incarnation{}
	}
}

// mayFailBack reports whether a member has the preferred store of a shard, and is in sync.
func (t *Type) mayFailBack(i uint32, who sharding.Member) bool {
	c := t.Copies(i)
	return c != nil && c.Has(c.Preferred) && c.Preferred == t.cluster.StoreAt(t.cluster.lookup[who])
}

// SuccessorOrder orders the nodes that could inherit a shard, the best first. A permitted node goes before a forbidden
// one, even if it is slow, but not if it cannot serve.
func (t *Type) SuccessorOrder(n uint32) int {
	rank := t.SuccessorSeverity(n)
	order := int(rank&^Slow)<<2 | int(rank&Slow)
	if t.Node(n).Forbidden && !t.cluster.off.Successor {
		order |= 2
	}
	return order
}

// successor returns the slot of the in-sync replica that should inherit a shard, or 0. It is the store of its last
// owner, unless another one is better by health or require. Among equally good others it is the most preferred (C3).
func (t *Type) successor(last sharding.Incarnation, set []sharding.Incarnation) uint32 {
	holders := t.Holders()
	best := holders[last]
	for _, store := range set {
		n := holders[store]
		if n == 0 || best != 0 && t.cluster.off.Health {
			continue
		}
		order := cmp.Compare(t.SuccessorOrder(n), t.SuccessorOrder(best))
		if order == 0 && best != holders[last] && !t.cluster.off.Prefer {
			order = cmp.Compare(t.Node(n).Rank, t.Node(best).Rank)
		}
		if best == 0 || order < 0 {
			best = n
		}
	}
	return best
}

// trackInherited records whether a shard is on a forbidden node's store because it had nowhere else to go.
func (t *Type) trackInherited(i, holder uint32, changedStore bool) {
	if !t.Node(holder).Forbidden {
		t.rules.Inherited.Remove(i)
	} else if changedStore {
		t.rules.Inherited.Add(i)
	}
}

// Inherited reports whether a shard's owner has it only until it can be copied away, if that node is forbidden.
func (t *Type) Inherited(i uint32) bool { return t.rules.Inherited.Has(i) }

// assignWaiting gives shards without an owner to the members that have their stores. It follows each entry that may
// have brought the two together.
func (s *State) assignWaiting(kind protocol.Kind) {
	all := kind == protocol.KindRegister || kind == protocol.KindSetDrain || kind == protocol.KindActivateVersion
	touched := s.touched
	for _, t := range s.types {
		if !t.HasReplicas() || !all && len(touched) == 0 {
			continue
		}
		if all && len(t.currentIndex().waiting) > 0 {
			waiting := t.index.waiting
			sets := []map[uint32]struct{}{waiting[sharding.Incarnation{}]}
			for _, n := range s.Slots() {
				sets = append(sets, waiting[s.StoreAt(n)])
			}
			for _, i := range union(sets...) {
				t.failOver(i)
			}
		}
		for _, ts := range touched {
			if ts.Type == t.name {
				t.failOver(uint32(ts.Shard))
			}
		}
	}
}

// failOver gives a waiting shard to its successor, if it has one.
func (t *Type) failOver(i uint32) {
	s := t.cluster
	if t.store[i] == 0 || t.state[i] != protocol.Unassigned {
		return
	}
	last, c := s.stores[t.store[i]-1], t.Replicas(i)
	n := t.successor(last.ID, c.Set)
	if n != 0 && s.StoreAt(n) == last.ID {
		t.grant(i, n)
		t.recordDecision(i, protocol.Decision{Cause: protocol.CauseStore}, ReasonRestart)
		return
	}
	if s.off.Inherit && !c.Joiner().IsZero() {
		c.Set = append(slices.Clone(c.Set), c.Joiner())
		t.setReplicas(i, c)
		n = t.successor(last.ID, c.Set)
	}
	switch {
	case n != 0:
		t.grant(i, n)
		t.recordDecision(i, protocol.Decision{Cause: protocol.CauseStandby},
			"its standby has taken over from node "+string(last.Node))
	case c.Fresh: // there is no state to wait for; a new Life makes any replica that returns obsolete
		t.setReplicas(i, protocol.Copies{Task: c.Task, Life: s.index})
		t.store[i] = 0
		t.touch(i)
	}
}
