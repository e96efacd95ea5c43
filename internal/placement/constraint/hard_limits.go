package constraint

import (
	"iter"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// HardLimitsOf yields the hard limits of the active policy, each with the most that it lets a member hold.
func (s *Set) HardLimitsOf(who sharding.Member) iter.Seq2[*pluginapi.Term, uint64] {
	return func(yield func(*pluginapi.Term, uint64) bool) {
		if !s.HasLimits() {
			return
		}
		node := s.Policy.input.NodeIndex(string(who.Node))
		for k := range s.Policy.terms.Limits {
			term := &s.Policy.terms.Limits[k]
			if term.Hard && node != pluginapi.NoTarget && !yield(term, term.Nodes[node]) {
				return
			}
		}
	}
}

// LimitedMetrics returns the application's metrics that the active policy has a hard limit on, and whether that is
// known yet.
func (p *Policy) LimitedMetrics() (metrics []string, known bool) {
	if !p.isRead() {
		return nil, !p.t.PolicyRequire().MayBind()
	}
	for _, term := range p.terms.Limits {
		isBuiltIn := strings.HasPrefix(term.Of, "#")
		if term.Hard && !isBuiltIn && !slices.Contains(metrics, term.Of) {
			metrics = append(metrics, term.Of)
		}
	}
	return metrics, p.terms.Status != protocol.RequireUnknown
}
