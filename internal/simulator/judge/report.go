package judge

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/pluginapi"
)

// Report says how far a placement is from the goal of its strategy. It travels between nodes, so its names stay.
type Report struct {
	// Measure is "shards", "traffic", "bytes", "costs", "none" or `metric "NAME"`. If the goal has none, it is the
	// most even one, and of several loads it is the least even one.
	Measure string `json:"measure"`
	Metric  string `json:"metric,omitempty"` // that the goal names, even if nobody reports it
	Hashed  bool   `json:"hashed,omitempty"`
	// Distance is the part of the measure, from 0 to 1, that must move until no node is above its share.
	Distance float64 `json:"distance"`
	// Shares has the part of the measure that each candidate should have. It is nil if the measure is "none".
	Shares map[string]float64 `json:"shares,omitempty"`
	// Uneven says that the goal's own shares or fixed shards make Shares differ from those of the weights.
	Uneven     bool     `json:"uneven,omitempty"`
	Violations []string `json:"violations,omitempty"`
	// Error says why the call has failed. Distance and Violations are then unknown.
	Error string `json:"error,omitempty"`
	// Metrics are all that the goal names, and Unreported those of them that no node reports.
	Metrics    []string `json:"metrics,omitempty"`
	Unreported []string `json:"unreported,omitempty"`
	// Unplaceable counts the shards for which the strategy's rules allow no candidate.
	Unplaceable int `json:"unplaceable,omitempty"`
	// Unmet describes broken rules, including those that the strategy cannot repair.
	Unmet []string `json:"unmet,omitempty"`
	// Class is the rule of the names that the report is about, if they have one.
	Class string `json:"class,omitempty"`
}

// Assess asks for the goal, and compares the input's placement with it. It returns nil if the strategy states no goal.
func (s *Subject) Assess(in *pluginapi.Snapshot) *Report {
	in = s.Strategy.Visible(in)
	goal, err := s.goal(in)
	if err != nil {
		return &Report{Error: strings.ToValidUTF8(err.Error(), "?")}
	}
	if goal == nil {
		return nil
	}
	var r *Report
	g := s.owners(in, goal)
	for _, v := range g.views {
		if one := s.assessLoad(in, v); r == nil || one.Distance > r.Distance {
			r = one
		}
	}
	r.Metrics, r.Unreported, r.Unplaceable = g.metrics, unreportedMetrics(in, goal), len(goal.Unplaceable)
	r.Unmet = goal.Unmet
	return r
}

// assessLoad returns the report for one load of a goal.
func (s *Subject) assessLoad(in *pluginapi.Snapshot, g *group) *Report {
	r := &Report{Measure: cmp.Or(g.stated(), Shards), Hashed: g.goal.Hashed, Violations: g.goal.Violations}
	r.Metric = g.goal.Metric
	if r.Measure == none {
		return r
	}
	nearest, distance := g.counts(), math.Inf(1)
	for _, m := range g.measures {
		applies := m.name == r.Measure || g.stated() == "" && (m.name == Traffic || m.name == Bytes)
		if !applies || m.unweighted || m.others != nil {
			continue
		}
		if d := g.distance(m); d < distance {
			nearest, distance, r.Distance = m, d, d
		}
	}
	r.Measure, r.Shares = cmp.Or(g.stated(), nearest.name), map[string]float64{}
	capacities := Subject{IgnoresCapacity: s.IgnoresCapacity && !g.hasShares()}
	r.Uneven = g.differsFrom(in, capacities.weights(in))
	parts := g.parts(nearest)
	for _, n := range g.nodes {
		r.Shares[in.Nodes[n].Name] = parts[n]
	}
	return r
}

// differsFrom reports whether the shares differ by more than rounding from those that an input has by some weights.
func (g *group) differsFrom(in *pluginapi.Snapshot, weights []float64) bool {
	plain, m := *g, g.counts()
	plain.in, plain.weights, plain.goal = in, weights, nil
	own, even, shards := g.parts(m), plain.parts(m), max(sum(g.sums(m)), 1)
	peer := map[float64]int{} // a node with each even share; rounding treats equal nodes alike
	for _, n := range g.nodes {
		peer[even[n]] = n
	}
	return slices.ContainsFunc(g.nodes, func(n int) bool {
		rounding := max(1, even[n]*float64(len(g.nodes))) / shards // a large node gets the remainders of the others
		return math.Abs(own[n]-even[n]) > rounding+0.01*even[n] || own[n] > 1.5*own[peer[even[n]]] ||
			own[peer[even[n]]] > 1.5*own[n]
	})
}

// parts returns the shares as parts of 1.
func (g *group) parts(m measure) []float64 {
	parts := g.shares(m, g.sums(m))
	if sum(parts) == 0 {
		for _, n := range g.nodes {
			parts[n] = g.weights[n]
		}
	}
	total := sum(parts)
	for _, n := range g.nodes {
		parts[n] = math.Round(1e7*parts[n]/total) / 1e7
	}
	return parts
}

// distance is Report.Distance by one measure. A node may have its share of the shards rounded up.
func (g *group) distance(m measure) float64 {
	sums := g.sums(m)
	shares := g.shares(m, sums)
	if m.name == Shards {
		for n := range shares {
			shares[n] = math.Ceil(shares[n] - 1e-4)
		}
	}
	return g.surplus(sums, shares) / max(sum(sums), 1)
}

// String says how far the placement is from the goal. The text may hold anything that the strategy has written.
func (r *Report) String() string {
	if r.Error != "" {
		return "the call failed: " + r.Error
	}
	var parts []string
	for k := 0; k < len(r.Unreported) && r.Measure != costs; k++ {
		parts = append(parts, "no node reports the "+metricName(r.Unreported[k])+", or only as 0")
	}
	if r.Unplaceable > 0 {
		parts = append(parts, "its rules allow no node for "+count(r.Unplaceable, "shard"))
	}
	if len(r.Unmet) > 0 {
		parts = append(parts, UnmetText(r.Unmet))
	}
	switch n := len(r.Violations); {
	case n == 1:
		parts = append(parts, fmt.Sprintf("1 violation: %.200q", r.Violations[0]))
	case n == pluginapi.MaxViolations:
		parts = append(parts, fmt.Sprintf("at least %d violations, such as %.200q", n, r.Violations[0]))
	case n > 1:
		parts = append(parts, fmt.Sprintf("%d violations, such as %.200q", n, r.Violations[0]))
	}
	distance := fmt.Sprintf("%.0f%% of the %s would have to move", max(100*r.Distance, 1), r.Measure)
	switch {
	case r.Measure == none, slices.Contains(r.Unreported, r.Metric) && r.Measure == metricName(r.Metric):
	case r.Distance == 0 && len(r.Unmet) > 0: // such as an overload that the shares allow for
	case r.Distance == 0:
		parts = append(parts, "no node is above its share of the "+r.Measure)
	case r.Hashed:
		parts = append(parts, distance+", but a hash is even only on average")
	default:
		parts = append(parts, distance)
	}
	text := cmp.Or(strings.Join(parts, "; "), "no violation")
	if r.Class != "" {
		text += fmt.Sprintf(" (among the names that require %q)", r.Class)
	}
	return text
}

// shownUnmet is enough for the requirements and the limits of a policy.
const shownUnmet = 5

// UnmetText quotes the unmet rules of a goal.
func UnmetText(unmet []string) string {
	var quoted []string
	for _, text := range unmet[:min(len(unmet), shownUnmet)] {
		quoted = append(quoted, fmt.Sprintf("%.200q", text))
	}
	return "unmet rules: " + strings.Join(quoted, ", ")
}

// UnmetRules returns a warning if the goal of the settled placement has unmet rules. It returns nil otherwise.
func (j *Judge) UnmetRules() []finding.Finding {
	if len(j.unmet) == 0 {
		return nil
	}
	return []finding.Finding{{Name: finding.UnmetRule, Detail: "its goal has " + UnmetText(j.unmet), Advisory: true}}
}
