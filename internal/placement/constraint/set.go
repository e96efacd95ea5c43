package constraint

import (
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Leader is what a Set needs to know besides the log.
type Leader interface {
	Now() sharding.Instant
	// Charge counts work against the time of the leader's step.
	Charge(count int, each time.Duration)
	// ReadsTerms reports whether the terms of a strategy will be read. Otherwise only its decisions bring any.
	ReadsTerms() bool
	// MaySwap reports whether an entry is on its way into the log that may bring other terms.
	MaySwap() bool
	// Loads returns the present figures of the type's shards.
	Loads() pluginapi.ShardLoads
	// SlowStart reports whether shards without figures start slowly. They do on workers.
	SlowStart() bool
	// AwaitsFigure reports whether a shard with an owner has yet to run for FirstFigureTimeout.
	AwaitsFigure(shard uint32) bool
	// Quarantined reports whether a shard is in quarantine.
	Quarantined(shard uint32) bool
	// Spare returns the worker that is kept for such shards, or zero.
	Spare() sharding.Member
}

// Set is all that binds the shards of one type, during one term of a leader. A node is given by its slot.
type Set struct {
	// Policy is what is known of the terms of the active strategy.
	Policy Policy
	// IgnoresLimits takes out the hard limits, for mutation tests.
	IgnoresLimits bool

	t      *metadata.Type
	leader Leader
	usage  usage
}

// NewSet returns the constraints of a type at the start of a term.
func NewSet(t *metadata.Type, leader Leader) *Set {
	s := &Set{Policy: Policy{t: t, leader: leader}, t: t, leader: leader}
	if t.AnyOwned() {
		s.usage.awaitUntil = leader.Now().Add(firstFigures)
	}
	return s
}

// query asks whether a shard may go to a node. The last three fields ask whether other shards could make room.
type query struct {
	shard uint32
	node  *metadata.Node

	arriving []uint32 // further shards that are to go there
	leaving  []uint32 // shards that are to have left it
	alone    bool     // it is to have no other shard
}

// constraints has a row for each kind. A check returns whether it refuses the node, and Verdict.Rule.
var constraints = [NumKinds]struct {
	check func(*Set, query) (refuses bool, rule string)
	// overridable says that an operator's request is not bound by it.
	overridable bool
}{
	TypeRule:       {check: (*Set).checkTypeRule},
	NameRule:       {check: (*Set).checkNameRule},
	PolicyRule:     {check: (*Set).checkPolicyRule},
	Quarantine:     {check: (*Set).checkQuarantine, overridable: true}, // a move is how an operator ends one
	MaxShards:      {check: (*Set).checkMaxShards},
	HardLimit:      {check: (*Set).checkHardLimit},
	UnknownTerms:   {check: (*Set).checkTermsKnown},
	UnknownFigures: {check: (*Set).checkFiguresKnown},
	SlowStart:      {check: (*Set).checkSlowStart, overridable: true}, // a request is for one shard
}

// Check returns whether a shard may go to a node, or stay there.
func (s *Set) Check(shard, slot uint32) Verdict {
	return s.evaluate(query{shard: shard, node: s.t.Node(slot)}, false)
}

// CheckRequest is Check for an operator's move or pin. The log does not tie those to a strategy, so nothing is known
// while another may be activated first.
func (s *Set) CheckRequest(shard, slot uint32) Verdict {
	if s.leader.MaySwap() {
		return s.verdict(UnknownTerms, "", s.t.Node(slot))
	}
	return s.evaluate(query{shard: shard, node: s.t.Node(slot)}, true)
}

// CheckAlone is Check for a node that had no other shards, and were the spare.
func (s *Set) CheckAlone(shard, slot uint32) Verdict {
	return s.evaluate(query{shard: shard, node: s.t.Node(slot), alone: true}, false)
}

// CheckExchange is Check for a node at which further shards had arrived, and which some of its own had left.
func (s *Set) CheckExchange(shard, slot uint32, arriving, leaving []uint32) Verdict {
	return s.evaluate(query{shard: shard, node: s.t.Node(slot), arriving: arriving, leaving: leaving}, false)
}

func (s *Set) evaluate(q query, byOperator bool) Verdict {
	for kind := None + 1; kind < NumKinds; kind++ {
		row := &constraints[kind]
		if byOperator && row.overridable {
			continue
		}
		refuses, rule := row.check(s, q)
		if refuses {
			return s.verdict(kind, rule, q.node)
		}
	}
	return Verdict{}
}

func (s *Set) verdict(kind Kind, rule string, n *metadata.Node) Verdict {
	v := Verdict{Kind: kind, Rule: rule, Node: n.Member.Node, noun: s.t.OwnerNoun()}
	if kind == PolicyRule || kind == HardLimit {
		v.Trap = s.Policy.Trap(n)
	}
	return v
}

// IsFull reports whether a node can take no further shard, whichever that is. It spares a Check for each.
func (s *Set) IsFull(slot uint32) bool { return s.t.HasWorkers() && s.freePlaces(s.t.Node(slot)) <= 0 }

// freePlaces returns how many more shards worker.max_shards allows a worker.
func (s *Set) freePlaces(n *metadata.Node) int {
	return s.t.Capacity(n.Slot) - s.usage.reserved[n.Member]
}

// isCounted reports whether the node has the shard, or is getting it. Then the shard needs no more room there.
func (s *Set) isCounted(q query) bool {
	slot := q.node.Slot
	return slot != 0 && !q.alone && (s.t.Owner(q.shard) == slot || s.t.Target(q.shard) == slot)
}

func (*Set) checkTypeRule(q query) (bool, string) { return q.node.Forbidden, q.node.Require }

func (s *Set) checkNameRule(q query) (bool, string) {
	if s.t.Permits(q.shard, q.node.Slot) {
		return false, ""
	}
	return true, s.t.Item(q.shard).Require
}

func (s *Set) checkPolicyRule(q query) (bool, string) {
	broken := s.Policy.broken(q.shard, q.node)
	return broken != 0, s.Policy.Describe(broken)
}

func (s *Set) checkQuarantine(q query) (bool, string) {
	if !s.t.HasWorkers() || q.alone || s.isCounted(q) || !s.leader.Quarantined(q.shard) {
		return false, ""
	}
	isEmpty := len(s.t.UnorderedShardsOf(q.node.Slot)) == 0 && s.usage.reserved[q.node.Member] == 0
	return q.node.Member != s.leader.Spare() || !isEmpty, ""
}

func (s *Set) checkMaxShards(q query) (bool, string) {
	if !s.t.HasWorkers() || q.alone || s.isCounted(q) {
		return false, ""
	}
	return s.freePlaces(q.node)+len(q.leaving) < 1+len(q.arriving), ""
}

func (s *Set) checkHardLimit(q query) (bool, string) {
	if !s.HasLimits() || s.isCounted(q) {
		return false, ""
	}
	node := s.Policy.at(q.node)
	if !node.evaluated { // its limit is not known
		return false, ""
	}
	label := s.limits().exceeded(q, node.index)
	return label != "", label
}

func (s *Set) checkTermsKnown(q query) (bool, string) {
	p := &s.Policy
	switch {
	case p.PermitsAll():
		return false, ""
	case !p.Binds():
		return true, ""
	}
	isBound := s.HasLimits() || p.RulesOf(q.shard) != 0
	return isBound && !p.at(q.node).evaluated, ""
}

func (s *Set) checkFiguresKnown(q query) (bool, string) {
	isNew := s.HasLimits() && s.leader.Now() < s.usage.awaitUntil && !s.isCounted(q)
	return isNew && s.limits().lacksFigures(s.Policy.at(q.node).index), ""
}
