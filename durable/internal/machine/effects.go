package machine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// cancelEffects answers the open effects that have one of the IDs. The answers run in later turns.
func (e *entity) cancelEffects(ids []string, out *rows.Output) {
	for _, s := range e.outbox.All() {
		if s.Answer != nil || !slices.Contains(ids, s.Settings().ID) {
			continue
		}
		e.cancelAttempt(s)
		if s.Callback(&e.meta) == "" {
			e.outbox.Discard(s, out)
			continue
		}
		e.outbox.SetAnswer(s, delivery.Answer{Refused: (*wire.Refusal)(contract.Cancelled())})
		out.Write(s.Row())
	}
}

// cancelAttempt ends an effect's attempt on this node, whether it runs or waits for a slot.
func (e *entity) cancelAttempt(s *delivery.Item) {
	if s.Effect != "" {
		e.host.CancelAttempt(s.Number)
	}
}

// attemptFailed parks an effect, or gives it up after its last attempt.
func (e *entity) attemptFailed(in *sharding.Incoming, s *delivery.Item, err error, out *rows.Output) {
	_, notRun := errors.AsType[contract.NotRunError](err)
	if limit := s.Settings().Attempts; !notRun && limit > 0 && s.Attempt() >= limit {
		gaveUp := (*wire.Refusal)(contract.GaveUp(limit, wire.ErrorText(err)))
		e.handleAnswer(in, s, delivery.Answer{Refused: gaveUp}, out)
		return
	}
	if notRun {
		s.NotRun++
	}
	retry := e.countFailure(s.Retry, s.Failure(err), out)
	if !notRun {
		retry.Delay = s.ChosenDelay(err)
		out.Failed.Again = retry.Backoff()
	}
	e.outbox.Park(s, retry, out)
}

// effectAttempt makes one attempt at an effect.
func (e *entity) effectAttempt(of sharding.Context, s *delivery.Item) sharding.Start {
	name, payload, key := s.Effect, s.Payload, delivery.WorkKey(s.Key, e.self, s.Salt, s.Number)
	this := contract.Attempt{
		Number:  s.Attempt(),
		Timeout: time.Duration(s.Settings().Timeout) * time.Millisecond,
		Limited: s.Settings().Attempts > 0,
	}
	effect, timeout := e.kind.Effects[name], cmp.Or(this.Timeout, e.kind.EffectTimeout)
	wanted := s.Callback(&e.meta) != ""
	if e.remote != nil {
		effect, timeout = e.remote.effect, 0 // see contract.Service
	}
	typ, id, with := of.Type(), of.ID(), s.Settings()
	do := func(ctx context.Context, system sharding.System) ([]byte, error) {
		if effect == nil {
			return nil, fmt.Errorf("the kind has no effect %q any more: add durable.Outside", name)
		}
		if timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, timeout)
			defer cancel()
		}
		reply, err := effect(program.WithLog(contract.WithAttempt(ctx, this), system, typ, id, with), key, payload)
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() != nil && this.Timeout == 0 {
			err = fmt.Errorf("%w: a try may take %s (Options.EffectTimeout)", err, timeout)
		}
		if err == nil && len(reply) > maxState {
			reply, err = nil, wire.BadResult(fmt.Errorf("it has %d bytes, and the limit is %d", len(reply), maxState))
		}
		if r := wire.RefusalOf(err); !wanted && r != nil && r.Code == contract.CodeBadResult {
			return nil, nil
		}
		return reply, err
	}
	return sharding.Start{Number: s.Number, Do: do, Effect: name, Within: timeout}
}

// When a shard moves, the running attempts of a service's effects stay behind. The entity stores a deadline with each,
// and starts no other attempt before it. The former owner extends it with heartbeats, and finally reports the outcome.
// If that node fails, or if a clock is wrong, the effect runs again under its key, as after any failure.

// handleRelay handles a former owner's report. A repeated or outdated one changes nothing.
func (e *entity) handleRelay(in *sharding.Incoming, number uint64, p keeper.Progress, out *rows.Output) (wanted bool) {
	switch s := e.outbox.Get(number); {
	case s == nil || s.Answer != nil:
		return false
	case s.Detached == nil || s.Detached.Generation != p.Generation:
	case p.Value != nil:
		e.handleAnswer(in, s, delivery.Answer{Reply: wire.JSONPayload(p.Value)}, out)
	case p.Refused != nil:
		e.handleAnswer(in, s, delivery.Answer{Refused: wire.NewRefusal(p.Refused.Code, p.Refused.Text)}, out)
	case s.Running: // the heartbeat has timed out
	case p.NotRun:
		e.attemptFailed(in, s, contract.NotRun(errors.New(p.Error)), out)
	case p.Error != "":
		e.attemptFailed(in, s, &contract.RetryError{After: p.RetryAfter, Text: p.Error}, out)
	default:
		e.outbox.Heartbeat(s, p.Generation, e.now, out)
	}
	return true
}
