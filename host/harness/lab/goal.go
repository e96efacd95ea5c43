package lab

import (
	"context"
	"slices"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/simulator/judge"
	"github.com/droverhq/drover/pluginapi"
)

// GoalReport says how far a placement is from the goal that the strategy states: see docs/strategies/goals.md.
type GoalReport struct {
	Measure string `json:"measure"`          // "shards", "traffic", "bytes", "costs", "none" or `metric "NAME"`
	Metric  string `json:"metric,omitempty"` // that the goal names
	Hashed  bool   `json:"hashed,omitempty"`
	// Distance is the part of the measure, from 0 to 1, that must move until no node is above its share.
	Distance   float64            `json:"distance"`
	Shares     map[string]float64 `json:"shares,omitempty"` // by candidate, as parts of 1
	Uneven     bool               `json:"uneven,omitempty"` // the shares do not follow the weights
	Violations []string           `json:"violations,omitempty"`
	Error      string             `json:"error,omitempty"` // why the call has failed
	// Metrics are all that the goal names, and Unreported those of them that no node reports.
	Metrics    []string `json:"metrics,omitempty"`
	Unreported []string `json:"unreported,omitempty"`
	// Unplaceable counts the shards for which the strategy's rules allow no candidate.
	Unplaceable int `json:"unplaceable,omitempty"`
	// Unmet describes broken rules, including those that the strategy cannot repair.
	Unmet []string `json:"unmet,omitempty"`
	// Class is the rule of the names that the report is about. A simulation leaves it empty.
	Class string `json:"class,omitempty"`
}

// String returns the report in one sentence.
func (r *GoalReport) String() string { return (*judge.Report)(r).String() }

// subjectOf returns the strategy of a world for the judge. If it cannot be prepared, the first call fails.
func (p *modelRun) subjectOf(w *world) judge.Subject {
	h, err := w.s.ready(p.ctx, way{w.s.by.Engine, string(w.c.s.Config)})
	if err != nil {
		return judge.Subject{}
	}
	s := judge.Subject{Context: p.ctx, Strategy: h, IgnoresCapacity: w.s.ignoresCapacity(p.ctx, h)}
	if w.s.Native() {
		s.Prepare = privateCopy
	}
	return s
}

// ignoresCapacity asks a prepared strategy only once, because a description takes a new instance.
func (s *Strategy) ignoresCapacity(ctx context.Context, h *host.Strategy) bool {
	ignores, known := s.capacityIgnored.Load(h)
	if !known {
		d, _ := h.Describe(ctx) // it need not have a description
		ignores = d.IgnoresCapacity
		s.capacityIgnored.Store(h, ignores)
	}
	return ignores.(bool)
}

// privateCopy is for a native strategy, which might change what the coordinator goes on to read.
func privateCopy(in *pluginapi.Snapshot) *pluginapi.Snapshot {
	out := new(copyOf(in))
	out.Candidates = slices.Clone(in.Candidates)
	return out
}

// assess compares the present placement of the first type with its goal.
func (p *modelRun) assess() *GoalReport {
	in := p.model.Machine.StrategyInput(typeName(0))
	if in == nil || len(in.Candidates) == 0 {
		return nil
	}
	w := p.worlds[0]
	p.describe(w, in)
	rank := func(node int) int { return w.c.rank(w.c.s.NodeIndex(in.Nodes[node].Name)) }
	in.Candidates = selector.MostPreferred(in.Candidates, rank)
	return (*GoalReport)(p.subject.Assess(in))
}
