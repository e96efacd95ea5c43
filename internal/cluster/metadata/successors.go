package metadata

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// The successor of an owner is chosen when an entry is applied (see failOver), from replicated state alone. This file
// has the order of the replicas, and the record of which store should get a shard back.

// SuccessorSeverity orders the replicas of a shard. It is their severity, with two exceptions. A node that is
// unresponsive or cannot reach the leader comes last. A node whose service fails goes before one that is cut off, if
// there is a working host to which it can copy the shard.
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
	switch left := n == 0 || s.Departing(n) || t.severityAt(n).Sheds(); {
	case s.HasRules() && c.Preferred != store && !c.Preferred.IsZero() && c.IsStandby(store) &&
		t.lastCause(i) == protocol.CauseRebalance: // a promotion only bridges the time until it returns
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

// mayFailBack says that a member has the preferred store of a shard, and is in sync.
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
