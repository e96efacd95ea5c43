package batcher

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// Effect implements contract.Service. It waits for one of Config.Effects slots for as long as ctx lasts.
func (b *Batcher) Effect(ctx context.Context, id, name string, message json.RawMessage, key string) (
	contract.Answer, error,
) {
	rel, err := b.takeSlot(ctx)
	if err != nil {
		return contract.Answer{}, err
	}
	var trace contract.Trace
	trace.Traceparent, trace.Tracestate = sharding.TraceOf(ctx)
	request := contract.AppendEffect(nil, b.cfg.Type, id, name, message, key)
	a, err := rel.attempt(ctx, trace.AddTo(request))
	b.counters.effect(a, err)
	return a, err
}

// takeSlot waits for a slot, and holds the active release. freeSlot undoes both.
func (b *Batcher) takeSlot(ctx context.Context) (*release, error) {
	select {
	case b.effects <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	for {
		switch rel, err := b.current(ctx); {
		case err != nil:
			<-b.effects
			return nil, err
		case rel.hold():
			return rel, nil
		}
	}
}

func (rel *release) freeSlot() {
	rel.letGo()
	<-rel.effects
}

// attempt calls the service, and frees the slot.
func (rel *release) attempt(ctx context.Context, request []byte) (contract.Answer, error) {
	defer rel.freeSlot()
	timed, cancel := context.WithTimeout(ctx, rel.cfg.EffectTimeout)
	defer cancel()
	a, err := rel.effect(timed, request)
	if err != nil && timed.Err() != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w (service.effect_timeout)", &timeoutError{rel.cfg.EffectTimeout})
	}
	return a, err
}

func (rel *release) effect(ctx context.Context, request []byte) (contract.Answer, error) {
	switch {
	case rel.target.Effects == nil:
		return contract.Answer{}, errNoEffects
	case len(request) > contract.MaxBody:
		return contract.Answer{}, errRequestTooLarge
	}
	body, err := rel.target.Effects.Call(ctx, request)
	if _, tooLarge := errors.AsType[*contract.Fault](err); tooLarge {
		return contract.Answer{Refused: contract.BadResult(err)}, nil
	}
	if err != nil {
		return contract.Answer{}, err
	}
	return contract.DecodeAnswer(body)
}
