package constraint

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/sharding"
)

// Select returns those of some nodes that a source may choose for a shard, and why it may not choose the others.
func (s *Set) Select(shard uint32, nodes []sharding.Member) (selected []sharding.Member, refused Refusals) {
	for _, who := range nodes {
		verdict := s.Check(shard, s.t.Cluster().SlotOf(who))
		if verdict.Excludes() {
			refused.add(verdict)
		} else {
			selected = append(selected, who)
		}
	}
	return selected, refused
}

// maxReasons bounds the reasons that Refusals.String names.
const maxReasons = 4

// Refusals has an element for each reason for which nodes have been refused. The one that is nearest to a permission
// comes first, so a full node comes before a forbidden one.
type Refusals []Refusal

// Refusal is the verdict on the first node that has been refused for some reason.
type Refusal struct {
	Verdict
	Others int // how many more nodes have the same reason
}

func (r *Refusals) add(v Verdict) {
	k := slices.IndexFunc(*r, func(known Refusal) bool {
		return known.Kind == v.Kind && known.Rule == v.Rule && known.Trap == v.Trap
	})
	if k >= 0 {
		(*r)[k].Others++
		return
	}
	*r = append(*r, Refusal{Verdict: v})
	slices.SortStableFunc(*r, func(a, b Refusal) int { return cmp.Compare(b.Kind, a.Kind) })
}

// String joins the reasons, for an operator.
func (r Refusals) String() string {
	var clauses []string
	for _, one := range r[:min(len(r), maxReasons)] {
		clause := one.String()
		if one.Others > 0 {
			clause += fmt.Sprintf(" (likewise %d more)", one.Others)
		}
		clauses = append(clauses, clause)
	}
	if len(r) > maxReasons {
		clauses = append(clauses, fmt.Sprintf("and %d more reasons", len(r)-maxReasons))
	}
	return strings.Join(clauses, "; ")
}

// Groups divides some shards by the rules of their names, which a strategy does not know, so that one call can offer
// each group its own nodes. width returns how many nodes a class of names permits. The narrowest group comes first,
// because the others can make way for it. Each keeps the order of its shards.
func (s *Set) Groups(shards []uint32, width func(class int) int) [][]uint32 {
	t := s.t
	if !t.Named() {
		return [][]uint32{shards}
	}
	groups := make([][]uint32, len(t.Classes()))
	for _, i := range shards {
		groups[t.ClassOf(i)] = append(groups[t.ClassOf(i)], i)
	}
	groups = slices.DeleteFunc(groups, func(group []uint32) bool { return group == nil })
	slices.SortStableFunc(groups, func(a, b []uint32) int {
		return cmp.Compare(width(t.ClassOf(a[0])), width(t.ClassOf(b[0])))
	})
	return groups
}

// InClass returns those of some nodes that the rule of a class of names permits. Class 0 has no rule.
func (s *Set) InClass(class int, nodes []sharding.Member) []sharding.Member {
	if class == 0 {
		return nodes
	}
	return slices.DeleteFunc(slices.Clone(nodes), func(who sharding.Member) bool {
		return !s.t.NodeOf(who).InClass(class)
	})
}

// IsOversized reports whether a shard alone exceeds a hard limit on each of some nodes that is not forbidden. It is
// false if all are.
func (s *Set) IsOversized(shard uint32, nodes []sharding.Member) (oversized bool) {
	if !s.HasLimits() {
		return false
	}
	for _, who := range nodes {
		switch verdict := s.CheckAlone(shard, s.t.Cluster().SlotOf(who)); {
		case verdict.Kind == HardLimit:
			oversized = true
		case !verdict.Forbids() && verdict.Kind != UnknownTerms:
			return false
		}
	}
	return oversized
}
