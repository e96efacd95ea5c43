package swap

import (
	"context"
	"fmt"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Selection names the shadow to promote, or the strategy to roll back from.
type Selection struct {
	Type     sharding.TypeName
	Digest   *digest.Digest // that it must have; nil: any
	Revision uint64         // that the type's Status must have; 0: any
	Force    bool           // as in a Request
}

func (s *Service) selected(ctx context.Context, sel Selection) (Status, error) {
	now, err := s.Of(ctx, sel.Type)
	if err == nil && sel.Revision != 0 && now.Revision() != sel.Revision {
		err = &problem.Error{
			Kind:   problem.Conflict,
			Detail: fmt.Sprintf("the strategy of %s or its shadow was changed meanwhile", sel.Type),
			Hint:   "check it again: drover strategy list",
		}
	}
	return now, err
}

// Promote activates a type's shadow, and returns the warnings about it.
func (s *Service) Promote(ctx context.Context, sel Selection) (Status, []problem.Finding, error) {
	now, err := s.selected(ctx, sel)
	if err != nil {
		return Status{}, nil, err
	}
	t, want := now.Type, sel.Digest
	switch {
	case now.Shadow == nil && want != nil && *want == now.Spec.Digest: // it was promoted, and the answer got lost
		return now, nil, nil
	case now.Shadow == nil:
		return Status{}, nil, &problem.Error{
			Kind:   problem.Conflict,
			Detail: fmt.Sprintf("%s has no shadow to promote", t),
			Hint:   fmt.Sprintf("start one: drover strategy shadow %s FILE", t),
		}
	case want != nil && *want != now.Shadow.Spec.Digest:
		return Status{}, nil, &problem.Error{
			Kind: problem.Conflict,
			Detail: fmt.Sprintf("the shadow of %s is %s, not %s", t, digestText(now.Shadow.Spec.Digest),
				digestText(*want)),
			Hint: fmt.Sprintf("check it with drover strategy shadow %s", t),
		}
	}
	err = s.registry.CheckStrategy(ctx, t, now.Shadow.Spec.Digest) // the checks run the module
	if err != nil {
		return Status{}, nil, err
	}
	g := gateOf(now, sel.Force)
	g.known = now.Shadow.Findings()
	warnings, err := s.pass(ctx, g, now.Shadow.Spec)
	if err != nil {
		return Status{}, nil, err
	}
	more, err := s.ask(ctx, CallChoose,
		Choice{Op: ChoosePromote, Type: t, Expect: now.Seq, Shadow: now.ShadowSeq, Force: sel.Force})
	if err != nil {
		return Status{}, nil, err
	}
	now, err = s.after(ctx, t)
	return now, append(warnings, more...), err
}

// Rollback activates the strategy that worked before. It is never rehearsed, so that nothing delays it.
func (s *Service) Rollback(ctx context.Context, sel Selection) (Status, error) {
	now, err := s.selected(ctx, sel)
	if err != nil {
		return Status{}, err
	}
	t, from := now.Type, sel.Digest
	switch {
	case from != nil && *from != now.Spec.Digest:
		return Status{}, &problem.Error{
			Kind:   problem.Conflict,
			Detail: fmt.Sprintf("%s runs %s, not %s", t, digestText(now.Spec.Digest), digestText(*from)),
			Hint:   "it was rolled back or replaced already: drover strategy list",
		}
	case now.Previous.Digest == (digest.Digest{}):
		return Status{}, &problem.Error{
			Kind:   problem.Conflict,
			Detail: fmt.Sprintf("%s has nothing to go back to: no other strategy has given a decision before", t),
			Hint:   fmt.Sprintf("name one: drover strategy swap %s builtin:leastshard", t),
		}
	}
	return s.choose(ctx, Choice{Op: ChooseRollback, Type: t, Expect: now.Seq, Force: sel.Force})
}

// EndShadow ends the shadow of a type. Without one there is nothing to do.
func (s *Service) EndShadow(ctx context.Context, t sharding.TypeName) (Status, error) {
	now, err := s.Of(ctx, t)
	if err != nil || now.Shadow == nil {
		return now, err
	}
	return s.choose(ctx, Choice{Op: ChooseEndShadow, Type: t, Expect: now.Seq, Shadow: now.ShadowSeq})
}

// choose asks the leader for a choice, and gives what is in force after it.
func (s *Service) choose(ctx context.Context, c Choice) (Status, error) {
	if _, err := s.ask(ctx, CallChoose, c); err != nil {
		return Status{}, err
	}
	return s.after(ctx, c.Type)
}
