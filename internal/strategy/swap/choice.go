package swap

import (
	"context"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Promote puts a type's shadow in force; where want is not nil, only a shadow of that digest.
func (s *Service) Promote(ctx context.Context, t sharding.TypeName, want *digest.Digest) (Status, error) {
	now, err := s.Of(ctx, t)
	if err != nil {
		return Status{}, err
	}
	return s.promote(ctx, now, want)
}

func (s *Service) promote(ctx context.Context, now Status, want *digest.Digest) (Status, error) {
	t := now.Type
	switch {
	case now.Shadow == nil && want != nil && *want == now.Spec.Digest: // it was promoted, and the answer got lost
		return now, nil
	case now.Shadow == nil:
		return Status{}, &problem.Error{
			Kind:   problem.Conflict,
			Detail: fmt.Sprintf("%s has no shadow to promote", t),
			Hint:   fmt.Sprintf("start one: drover strategy shadow %s FILE", t),
		}
	case want != nil && *want != now.Shadow.Spec.Digest:
		return Status{}, &problem.Error{
			Kind: problem.Conflict,
			Detail: fmt.Sprintf("the shadow of %s is %s, not %s", t, digestText(now.Shadow.Spec.Digest),
				digestText(*want)),
			Hint: fmt.Sprintf("check it with drover strategy shadow %s", t),
		}
	}
	return s.choose(ctx, Choice{Op: ChoosePromote, Type: t, Expect: now.Seq, Shadow: now.ShadowSeq})
}

// Rollback puts the strategy in force that worked before; where from is not nil, only in the place of a strategy of
// that digest.
func (s *Service) Rollback(ctx context.Context, t sharding.TypeName, from *digest.Digest) (Status, error) {
	now, err := s.Of(ctx, t)
	if err != nil {
		return Status{}, err
	}
	return s.rollBack(ctx, now, from)
}

func (s *Service) rollBack(ctx context.Context, now Status, from *digest.Digest) (Status, error) {
	t := now.Type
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
	return s.choose(ctx, Choice{Op: ChooseRollback, Type: t, Expect: now.Seq})
}

// ChooseAt is Promote or Rollback, but only if the type's strategy still has a revision.
func (s *Service) ChooseAt(
	ctx context.Context, op ChoiceOp, t sharding.TypeName, expected *digest.Digest, revision uint64,
) (Status, error) {
	switch now, err := s.Of(ctx, t); {
	case err != nil:
		return Status{}, err
	case now.Revision() != revision:
		return Status{}, &problem.Error{
			Kind:   problem.Conflict,
			Detail: fmt.Sprintf("the strategy of %s or its shadow was changed meanwhile", t),
			Hint:   "check it again: drover strategy list",
		}
	case op == ChoosePromote:
		return s.promote(ctx, now, expected)
	default:
		return s.rollBack(ctx, now, expected)
	}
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
	body, err := cbor.Marshal(c)
	if err != nil {
		return Status{}, err
	}
	if _, err := s.cluster.AskLeader(ctx, CallChoose, body); err != nil {
		return Status{}, err
	}
	return s.after(ctx, c.Type)
}
