package batcher

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/sharding"
)

// Effect implements contract.Service. It waits for one of Config.Effects slots for as long as ctx lasts.
func (b *Batcher) Effect(ctx context.Context, id, name string, message json.RawMessage, key string) (
	contract.Answer, error,
) {
	rel, err := b.takeSlot(ctx)
	if err != nil {
		return contract.Answer{}, contract.NotRun(err)
	}
	entries, err := contract.LogOf(ctx)
	if err != nil {
		rel.freeSlot(ctx)
		return contract.Answer{}, contract.NotRun(err)
	}
	if err := contract.PassGate(ctx); err != nil {
		rel.freeSlot(ctx)
		return contract.Answer{}, err
	}
	var trace contract.Trace
	trace.Traceparent, trace.Tracestate = sharding.TraceOf(ctx)
	attempt := contract.AttemptOf(ctx)
	timeout := cmp.Or(attempt.Timeout, b.cfg.EffectTimeout)
	request := contract.AddAttempt(contract.AppendEffect(nil, b.cfg.Type, id, name, message, key), attempt.Number)
	request = trace.AddTo(contract.AddTimeout(contract.AddLog(request, entries), timeout))
	if a := (contract.Answer{Refused: contract.CheckEffectSize(request, entries)}); a.Refused != nil {
		rel.freeSlot(ctx)
		b.counters.effect(a, nil)
		return a, nil
	}
	attempt.Deadline = time.Now().Add(timeout)
	ctx = contract.WithAttempt(ctx, attempt)
	a, err := rel.attempt(ctx, name, request, timeout)
	if err == nil || !errors.Is(ctx.Err(), context.Canceled) {
		b.counters.effect(a, err)
	}
	return a, err
}

// takeSlot waits for a slot, and holds the active release. freeSlot undoes both.
func (b *Batcher) takeSlot(ctx context.Context) (*release, error) {
	key := contract.AttemptOf(ctx).ShardKey
	if err := b.effects.take(ctx, key); err != nil {
		return nil, err
	}
	for {
		switch rel, err := b.current(ctx); {
		case err != nil:
			b.effects.release(key)
			return nil, err
		case rel.hold():
			return rel, nil
		}
	}
}

func (rel *release) freeSlot(ctx context.Context) {
	rel.letGo()
	rel.effects.release(contract.AttemptOf(ctx).ShardKey)
}

// overtime is how long an attempt that has timed out may keep its slot. It bounds the harm of handlers that hang.
const overtime = 5 * time.Minute

const warnOfOvertime = 10 * time.Second

// attempt calls the service, and fails at the timeout. The call stays open and keeps its slot until the service
// answers, since only that shows that the handler has stopped. So the limit holds even if handlers ignore their
// cancellation.
func (rel *release) attempt(ctx context.Context, name string, request []byte, timeout time.Duration) (
	contract.Answer, error,
) {
	var answer contract.Answer
	done, expired := make(chan error, 1), time.After(timeout)
	go func() {
		defer rel.freeSlot(ctx)
		open, cancel := context.WithTimeout(ctx, timeout+overtime)
		defer cancel()
		defer context.AfterFunc(rel.ctx, cancel)()
		defer time.AfterFunc(timeout+warnOfOvertime, func() {
			rel.warn("an effect still runs after its timeout, and keeps one of the service.effects slots",
				"hint", "make its handler stop when it is cancelled")
		}).Stop()
		var err error
		answer, err = rel.effect(open, name, request)
		done <- err
	}()
	select {
	case err := <-done:
		return answer, err
	case <-expired:
		if timeout != rel.cfg.EffectTimeout {
			return contract.Answer{}, &timeoutError{timeout}
		}
		return contract.Answer{}, fmt.Errorf("%w (service.effect_timeout)", &timeoutError{timeout})
	}
}

func (rel *release) effect(ctx context.Context, name string, request []byte) (contract.Answer, error) {
	switch {
	case rel.target.Effects == nil:
		return contract.Answer{}, errNoEffects
	case len(request) > contract.MaxBody:
		return contract.Answer{}, errRequestTooLarge
	}
	body, err := rel.callEffect(ctx, name, request)
	if _, tooLarge := errors.AsType[*contract.Fault](err); tooLarge {
		return contract.Answer{Refused: contract.BadResult(err)}, nil
	}
	if err != nil {
		return contract.Answer{}, err
	}
	return contract.DecodeAnswer(body)
}
