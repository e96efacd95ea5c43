package lab

import (
	"cmp"
	"context"
	"fmt"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
)

// Terms returns the terms of a policy for a cluster. It returns nil for another strategy, or if the call fails.
func (s *Strategy) Terms(ctx context.Context, c *Cluster) *pluginapi.Terms {
	in, err := c.Snapshot()
	if err != nil {
		return nil
	}
	h, err := s.ready(ctx, way{s.by.Engine, string(in.Config)})
	if err != nil {
		return nil
	}
	terms, _ := h.Terms(ctx, in)
	return terms
}

// RequireError is a decision of a policy that gives a shard to a node which its own terms forbid.
type RequireError struct {
	Shard      uint32
	Node, Rule string
}

// Error names the shard, the node and the rule.
func (e *RequireError) Error() string {
	return fmt.Sprintf("it gives shard %d to node %s, which %s forbids", e.Shard, e.Node, e.Rule)
}

// rules returns a strategy's terms as the coordinator takes them.
func (s *Strategy) rules(ctx context.Context, h *host.Strategy, in *pluginapi.Snapshot) (*constraint.Terms, error) {
	_, exempt := s.withoutRequire.Load(h)
	if !exempt {
		terms, err := h.Terms(ctx, in)
		if err != nil {
			return nil, err
		}
		if terms != nil && constraint.TermsOf(terms.List).Bind() {
			return constraint.TermsOf(terms.List), nil
		}
		s.withoutRequire.Store(h, true)
	}
	return &constraint.Terms{Status: protocol.RequireAbsent}, nil
}

// rules returns the terms of a world's strategy. If the call fails, it notes that in the run and returns nil.
func (w *world) rules(ctx context.Context, h *host.Strategy, in *pluginapi.Snapshot) *constraint.Terms {
	terms, err := w.s.rules(ctx, h, in)
	w.run.termsErr = cmp.Or(w.run.termsErr, err)
	return terms
}

// ReadTerms implements model.TermsReader. A strategy that cannot be loaded is reported by its first call.
func (p *modelRun) ReadTerms(ask coordinator.AskTerms) (coordinator.TermsAnswered, error) {
	w := p.worlds[typeIndex(ask.Type)]
	reply := coordinator.TermsAnswered{Ask: ask.Ask, Terms: &constraint.Terms{Status: protocol.RequireAbsent}}
	in := *ask.Input
	in.Type, in.Config = w.c.s.Type, w.c.s.Config
	h, err := w.s.ready(p.ctx, way{w.s.by.Engine, string(in.Config)})
	if err == nil {
		reply.Terms = w.rules(p.ctx, h, &in)
	}
	return reply, p.ctx.Err()
}

// obeysTerms returns a *RequireError if a decision breaks a Require or a hard limit. A pin is not the policy's choice.
func (s *Strategy) obeysTerms(ctx context.Context, h *host.Strategy, in *pluginapi.Snapshot, shards []uint32,
	r *host.Result) error {
	if len(r.Plan.Moves)+len(r.Homes.Nodes) == 0 {
		return nil
	}
	rules, _ := s.rules(ctx, h, in)
	if rules == nil { // only a timeout fails the terms of an input for which there is a decision
		return nil
	}
	switch v := rules.CheckDecision(in, constraint.MovesOf(r.Plan, shards, r.Homes)); {
	case v == nil:
		return nil
	case v.Kind == constraint.HardLimit:
		return &RequireError{v.Shard, string(v.Node), "the hard " + v.Rule}
	default:
		return &RequireError{v.Shard, string(v.Node), v.Rule}
	}
}
