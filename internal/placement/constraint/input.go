package constraint

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Input applies a policy's terms to the placement in the input for which they were evaluated.
type Input struct {
	terms *Terms
	in    *pluginapi.Snapshot

	counted      *limits          // nil until a hard limit is checked
	hasCandidate map[RuleSet]bool // caches HasCandidate
}

// Of returns the terms as they apply to their input.
func (t *Terms) Of(in *pluginapi.Snapshot) *Input {
	return &Input{terms: t, in: in, hasCandidate: map[RuleSet]bool{}}
}

// Check returns whether a shard may go to a node, or stay there.
func (x *Input) Check(shard uint32, node int) Verdict {
	if broken := x.broken(shard, node); broken != 0 {
		return x.verdict(PolicyRule, x.terms.describe(broken), node)
	}
	if label := x.limits().exceeded(query{shard: shard}, node); label != "" && !x.isTarget(shard, node) {
		return x.verdict(HardLimit, label, node)
	}
	return Verdict{}
}

func (x *Input) broken(shard uint32, node int) RuleSet {
	return x.terms.selecting(shard) & x.terms.failedBy(node)
}

// isTarget reports whether a shard is on its way to a node, and so is counted there already.
func (x *Input) isTarget(shard uint32, node int) bool {
	k, isBusy := slices.BinarySearchFunc(x.in.Busy, shard, func(b pluginapi.Busy, shard uint32) int {
		return cmp.Compare(b.Shard, shard)
	})
	return isBusy && x.in.Busy[k].Target == node
}

func (x *Input) limits() *limits {
	if x.counted == nil {
		x.counted = countLimits(x.terms.Limits, x.in)
	}
	return x.counted
}

func (x *Input) verdict(kind Kind, rule string, node int) Verdict {
	name := sharding.NodeID(x.in.Nodes[node].Name)
	return Verdict{Kind: kind, Rule: rule, Trap: x.terms.Failed[node], Node: name, noun: "node"}
}

// HasCandidate reports whether some candidate is not forbidden for a shard.
func (x *Input) HasCandidate(shard uint32) bool {
	rules := x.terms.selecting(shard)
	has, known := x.hasCandidate[rules]
	if !known {
		has = slices.ContainsFunc(x.in.Candidates, func(n int) bool { return x.broken(shard, n) == 0 })
		x.hasCandidate[rules] = has
	}
	return has
}

// HasCapacity reports whether some candidate may take a shard now.
func (x *Input) HasCapacity(shard uint32) bool {
	return x.HasCandidate(shard) &&
		slices.ContainsFunc(x.in.Candidates, func(n int) bool { return x.Check(shard, n).Permits() })
}

// IsMisplaced reports whether a shard has an owner that is forbidden for it.
func (x *Input) IsMisplaced(shard uint32) bool {
	owner := x.in.OwnerOf(shard)
	return owner != pluginapi.NoTarget && x.broken(shard, owner) != 0
}

// Violation is a move of a decision that the terms refuse.
type Violation struct {
	Shard uint32
	Verdict
}

// CheckDecision returns the first of a strategy's moves that goes to a forbidden node, or else the first that exceeds a
// hard limit after those before it. It returns nil if there is none. A pin is not the strategy's choice, so a move that
// follows one is no violation.
func (t *Terms) CheckDecision(in *pluginapi.Snapshot, moves []pluginapi.Move) *Violation {
	x := t.Of(in)
	var full *Violation
	for _, mv := range moves {
		if mv.Target == pluginapi.NoTarget {
			continue
		}
		switch verdict := x.Check(mv.Shard, mv.Target); {
		case verdict.Permits():
			x.limits().arrive(mv.Shard, mv.Target)
		case in.PinnedTo(mv.Shard) == mv.Target:
		case verdict.Forbids():
			return &Violation{mv.Shard, verdict}
		case full == nil:
			full = &Violation{mv.Shard, verdict}
		}
	}
	return full
}

// MovesOf returns the moves of a plan, and the owners that an allocation has chosen for some shards, as one list.
func MovesOf(plan pluginapi.Plan, shards []uint32, homes pluginapi.Homes) []pluginapi.Move {
	moves := slices.Clone(plan.Moves)
	for k, node := range homes.Nodes {
		moves = append(moves, pluginapi.Move{Shard: shards[k], Target: node})
	}
	return moves
}
