package coordinator

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// The successor of an owner is chosen when an entry is applied (see giveBack), from replicated state alone. This file
// has the order of the replicas, and the record of which store should get a shard back.

// rankAsHeir orders the replicas of a shard. It is their severity, with two exceptions. A node that is
// unresponsive or cannot reach the leader comes last. A node whose service fails goes before one that is cut off, if
// there is a working host to which it can copy the shard.
func (s *State) rankAsHeir(t *typeState, n uint32) severity {
	grade := s.severityAt(t, n)
	works := func(other uint32) bool {
		return s.severityAt(t, other) <= scheduler.Slow && s.fit(t, s.slots[other].member)
	}
	switch {
	case s.conditionsAt(n).Unresponsive(),
		slices.ContainsFunc(s.conditionsAt(n), func(c protocol.Condition) bool { return c.FromLeader }):
		return ^scheduler.Healthy
	case grade&^scheduler.Slow == scheduler.Failing && slices.ContainsFunc(s.members(), works):
		return scheduler.Relays | grade&scheduler.Slow
	}
	return grade
}

// notePreferred follows a change of the owner's store.
func (s *State) notePreferred(t *typeState, i uint32, c *protocol.Copies, former, store sharding.Incarnation) {
	n := s.bringer(former, "")
	switch left := n == 0 || s.parts(n) || s.severityAt(t, n).Sheds(); {
	case s.hasRules() && c.Preferred != store && !c.Preferred.IsZero() && c.IsStandby(store) &&
		t.lastCause(i) == protocol.CauseRebalance: // a promotion only bridges the time until it returns
	case !s.hasMinimum() || !left || c.Preferred == store:
		c.Preferred = sharding.Incarnation{}
	case c.Preferred.IsZero():
		c.Preferred = former
	}
}

// tidyPreferred forgets a preferred store that has no replica any more.
func tidyPreferred(c *protocol.Copies) {
	if !c.Has(c.Preferred) && !c.IsStandby(c.Preferred) && !slices.Contains(c.Former, c.Preferred) {
		c.Preferred = sharding.Incarnation{}
	}
}

// mayRegain says that a member has the preferred store of a shard, and is in sync.
func (s *State) mayRegain(t *typeState, i uint32, who sharding.Member) bool {
	c := t.copiesAt(i)
	return c != nil && c.Has(c.Preferred) && c.Preferred == s.storeAt(s.lookup[who])
}

// successorOrder orders the nodes that could inherit a shard, the best first. A permitted node goes before a forbidden
// one, even if it is slow, but not if it cannot serve.
func (s *State) successorOrder(t *typeState, n uint32) int {
	rank := s.rankAsHeir(t, n)
	order := int(rank&^scheduler.Slow)<<2 | int(rank&scheduler.Slow)
	if s.node(t, n).Forbidden && !s.off.Rules.Successor {
		order |= 2
	}
	return order
}

// successor returns the slot of the in-sync replica that should inherit a shard, or 0. It is the store of its last
// owner, unless another one is better by health or require. Among equally good others it is the most preferred (C3).
func (s *State) successor(t *typeState, last sharding.Incarnation, set []sharding.Incarnation) uint32 {
	holders := s.holders(t)
	best := holders[last]
	for _, store := range set {
		n := holders[store]
		if n == 0 || best != 0 && s.off.Health.Heir {
			continue
		}
		order := cmp.Compare(s.successorOrder(t, n), s.successorOrder(t, best))
		if order == 0 && best != holders[last] && !s.off.Rules.Prefer {
			order = cmp.Compare(s.node(t, n).Rank, s.node(t, best).Rank)
		}
		if best == 0 || order < 0 {
			best = n
		}
	}
	return best
}

// followHeir records whether a shard is on a forbidden node's store because it had nowhere else to go.
func (s *State) followHeir(t *typeState, i, holder uint32, changedStore bool) {
	if !s.node(t, holder).Forbidden {
		t.rules.Inherited.Remove(i)
	} else if changedStore {
		t.rules.Inherited.Add(i)
	}
}

// inherited reports whether a shard's owner has it only until it can be copied away, if that node is forbidden.
func (t *typeState) inherited(i uint32) bool { return t.rules.Inherited.Has(i) }
