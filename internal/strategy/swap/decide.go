package swap

import (
	"context"
	"fmt"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
)

// decide is the leader's part in a proposal. The leader believes nothing that the asking node says of the module.
func (s *Service) decide(ctx context.Context, p Proposal, check *ruleCheck) error {
	if len(p.Module) > 0 && digest.Of(p.Module) != p.Spec.Digest {
		return &problem.Error{Kind: problem.BadRequest, Detail: "the module does not match its digest"}
	}
	if err := s.raft.Leads(); err != nil {
		return err
	}
	if err := s.registry.CheckStrategy(ctx, p.Type, p.Spec.Digest, p.Signatures...); err != nil {
		return err
	}
	if err := s.registry.PutSignatures(p.Spec.Digest, p.Signatures); err != nil {
		return s.notKept(err)
	}
	var change coordinator.Request = coordinator.SwapStrategy{
		Type:   p.Type,
		Spec:   p.Spec,
		Expect: &p.Expect,
		Cause:  p.cause(),
	}
	if p.ShadowExpect != nil {
		change = coordinator.SetShadow{Type: p.Type, Spec: p.Spec, Expect: &p.Expect, Shadow: p.ShadowExpect}
		check = &ruleCheck{typ: p.Type, shadows: true}
	}
	return s.spread(ctx, p.Spec, p.Module, change, check)
}

// decideChoice is the leader's part in a promote, a rollback, or the end of a shadow. What comes into force is spread
// anew: the voters' disks may have lost the module since it was last used.
func (s *Service) decideChoice(ctx context.Context, c Choice, check *ruleCheck) error {
	if err := s.raft.Leads(); err != nil {
		return err
	}
	var now metadata.StrategyView
	s.raft.View(func(m *coordinator.Machine) { now, _ = m.State().Strategy(c.Type) })
	var spec protocol.StrategySpec
	var change coordinator.Request
	isCurrent := now.Seq == c.Expect
	switch c.Op {
	case ChooseEndShadow:
		return s.raft.Order(ctx, coordinator.SetShadow{Type: c.Type, Expect: &c.Expect, Shadow: &c.Shadow})
	case ChoosePromote:
		spec, change = now.Shadow.Spec, coordinator.PromoteShadow{Type: c.Type, Expect: &c.Expect, Shadow: &c.Shadow}
		isCurrent = isCurrent && now.Shadow.Seq == c.Shadow
	case ChooseRollback:
		spec, change = now.Previous, coordinator.RollBack{Type: c.Type, Expect: &c.Expect}
	default:
		return fmt.Errorf("this node does not know the change %q: it runs another release", c.Op)
	}
	if !isCurrent || spec.Digest == (digest.Digest{}) {
		return s.raft.Order(ctx, change) // the coordinator refuses it, in its own words
	}
	if err := s.registry.CheckStrategy(ctx, c.Type, spec.Digest); err != nil {
		return err
	}
	return s.spread(ctx, spec, nil, change, check)
}
