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

// LargestLimit reports whether a hard limit may count a metric, and the most that such a limit allows any node. That is
// protocol.MaxFigure if there is none, or if it is not known.
func (p *Policy) LargestLimit(metric string) (limited bool, most protocol.Figure) {
	if !p.isRead() {
		return p.t.PolicyRequire().MayBind(), protocol.MaxFigure
	}
	for _, term := range p.terms.Limits {
		if term.Hard && term.Of == metric && len(term.Nodes) > 0 && term.Shards == nil {
			return true, protocol.FigureOf(float64(max(slices.Max(term.Nodes), 1)))
		}
		limited = limited || term.Hard && term.Of == metric
	}
	return limited, protocol.MaxFigure
}

// IsUnread reports whether the strategy may have terms that this leader has not seen yet.
func (p *Policy) IsUnread() bool { return !p.isRead() && !p.PermitsAll() }
