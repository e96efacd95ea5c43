package constraint

import (
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
)

// Terms are the binding terms of a strategy, for the nodes and shards of one input. A node is given by its index there.
type Terms struct {
	Status protocol.RequireStatus
	// Require is empty for a module that exports no terms, whatever its Status.
	Require []pluginapi.Term
	// Limits is empty unless one of them is hard. It includes the ordinary ones, because labels number all limits.
	Limits []pluginapi.Term
	// Failed says for which nodes the terms cannot be evaluated, and why. Every rule forbids those.
	Failed map[int]string
	// Partial says that Status is unknown because a probe has made progress but not ended.
	Partial bool
}

// TermsOf returns the binding ones of all the terms of a policy.
func TermsOf(list []pluginapi.Term) *Terms {
	t := &Terms{Status: protocol.RequireAbsent}
	limited := slices.ContainsFunc(list, func(term pluginapi.Term) bool { return term.Hard && term.Binds() })
	for _, term := range list {
		if term.Kind == pluginapi.TermRequire {
			t.Require = append(t.Require, term)
		} else if term.Kind == pluginapi.TermLimit && limited {
			t.Limits = append(t.Limits, term)
		}
	}
	if t.Require != nil {
		t.Status = protocol.RequirePresent
	} else if limited {
		t.Status = protocol.RequireLimited
	}
	return t
}

// Bind reports whether there is anything to enforce.
func (t *Terms) Bind() bool { return len(t.Require)+len(t.Limits) > 0 }

// RuleSet has a bit for each Require, of which there are at most pluginapi.MaxTerms.
type RuleSet uint64

// selecting returns the rules that apply to a shard.
func (t *Terms) selecting(shard uint32) (set RuleSet) {
	for k := range t.Require {
		if t.Require[k].Selects(shard) {
			set |= 1 << k
		}
	}
	return set
}

// failedBy returns the rules that a node does not meet.
func (t *Terms) failedBy(node int) (set RuleSet) {
	for k := range t.Require {
		if t.Require[k].Nodes[node] == 0 {
			set |= 1 << k
		}
	}
	return set
}

// describe names rules by their names, or else by their numbers, from 1.
func (t *Terms) describe(set RuleSet) string {
	var names []string
	for ; set != 0; set &= set - 1 {
		k := bits.TrailingZeros64(uint64(set))
		if name := t.Require[k].Name; name != "" {
			names = append(names, strconv.Quote(name))
		} else {
			names = append(names, strconv.Itoa(k+1))
		}
	}
	return "Require " + strings.Join(names, " and ")
}
