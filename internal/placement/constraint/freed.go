package constraint

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// Freed is what a change of strategy would release from its terms.
type Freed struct {
	// Shards would leave their rules: the next strategy permits a node that is forbidden now. Or it has no rule for the
	// shard at all, and so would permit any node that joins.
	Shards []uint32
	// Node is such a node for the first shard that has one, or "".
	Node string
	// Limit is the label of the first hard limit that would be dropped or loosened, or "".
	Limit string
	// Unstated says that the present strategy may have rules which it does not state, so they cannot be compared.
	Unstated bool
}

// Any reports whether something would be released, or may be.
func (f Freed) Any() bool { return len(f.Shards) > 0 || f.Limit != "" || f.Unstated }

// Freed returns what the next terms release from these. Both were evaluated for the same input.
func (t *Terms) Freed(next *Terms, in *pluginapi.Snapshot) Freed {
	f := Freed{Limit: t.loosenedLimit(next, in), Unstated: len(t.Require) == 0 && t.Status.Possible()}
	opened := map[[2]RuleSet]int{} // by the present and the next rules of a shard: the result of openedNode
	for shard := range uint32(len(in.Owners)) {
		rules := [2]RuleSet{t.selecting(shard), next.selecting(shard)}
		if rules[0] == 0 {
			continue
		}
		n, known := opened[rules]
		if !known {
			n = t.openedNode(next, rules, len(in.Nodes))
			opened[rules] = n
		}
		if n != pluginapi.NoTarget && f.Node == "" {
			f.Node = in.Nodes[n].Name
		}
		if n != pluginapi.NoTarget || rules[1] == 0 {
			f.Shards = append(f.Shards, shard)
		}
	}
	return f
}

// openedNode returns the last node that a shard's present rules forbid and its next ones permit, or NoTarget.
func (t *Terms) openedNode(next *Terms, rules [2]RuleSet, nodes int) int {
	for n := nodes - 1; n >= 0; n-- {
		if t.failedBy(n)&rules[0] != 0 && next.failedBy(n)&rules[1] == 0 {
			return n
		}
	}
	return pluginapi.NoTarget
}

// loosenedLimit returns the label of the first hard limit for which the next terms have none that is as strict.
func (t *Terms) loosenedLimit(next *Terms, in *pluginapi.Snapshot) string {
	for k, limit := range t.Limits {
		keepsIt := func(other pluginapi.Term) bool { return isAsStrict(&other, &limit, in) }
		if limit.Hard && !slices.ContainsFunc(next.Limits, keepsIt) {
			return limit.Kind.Label(limit.Name, k)
		}
	}
	return ""
}

// isAsStrict reports whether a limit is hard, counts all the shards that another does, and allows no node more.
func isAsStrict(limit, other *pluginapi.Term, in *pluginapi.Snapshot) bool {
	if !limit.Hard || limit.Of != other.Of {
		return false
	}
	for n := range in.Nodes {
		if limit.Nodes[n] > other.Nodes[n] {
			return false
		}
	}
	for shard := range uint32(len(in.Owners)) {
		if other.Selects(shard) && !limit.Selects(shard) {
			return false
		}
	}
	return true
}
