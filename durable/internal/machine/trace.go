package machine

import (
	"context"

	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// Sends, effects and answers continue the trace of the turn that started them. They keep it only in memory, so traces
// change no row, and end when the entity is loaded again.

// beginTurn returns the span of a command, or nil.
func beginTurn(in *sharding.Incoming, name string, c call) keeper.Span {
	tracer, ok := in.System.(keeper.Tracer)
	switch {
	case !ok:
		return nil
	case c.decision != nil: // it began before the service was called
		return c.decision.span
	case !c.queued:
		return tracer.Request(in.Context, name)
	case c.cause == program.ByAlarm:
		return tracer.Turn(keeper.CauseAlarm, name, "")
	case c.cause == program.ByAnswer:
		return tracer.Turn(keeper.CauseAnswer, name, c.trace)
	}
	return tracer.Turn(keeper.CauseSend, name, c.trace)
}

// beginRequests begins the spans of the requests that one call of a service runs, and names them in the turns. It
// returns nil if none is traced.
func beginRequests(in *sharding.Incoming, requests []keeper.Following, turns []contract.Turn) (spans []keeper.Span) {
	tracer, ok := in.System.(keeper.Tracer)
	for i := 0; ok && i < len(turns); i++ {
		if span := tracer.Request(requests[i].Context, turns[i].Command); span != nil {
			if spans == nil {
				spans = make([]keeper.Span, len(turns))
			}
			spans[i] = span
			turns[i].Traceparent, turns[i].Tracestate = sharding.TraceOf(span.Into(requests[i].Context))
		}
	}
	return spans
}

// beginSends is beginRequests for the Sends of some batches.
func beginSends(in *sharding.Incoming, arrivals []*decidedBatch, turns []contract.Turn) (spans []keeper.Span) {
	tracer, ok := in.System.(keeper.Tracer)
	if !ok {
		return nil
	}
	for _, a := range arrivals {
		for _, s := range a.Sends {
			t := &turns[len(spans)]
			span := tracer.Turn(keeper.CauseSend, t.Command, s.Trace)
			spans = append(spans, span)
			if span != nil {
				t.Traceparent, t.Tracestate = sharding.TraceOf(span.Into(in.Context))
			}
		}
	}
	return spans
}

// traceEffect wraps an attempt at an effect in a span.
func traceEffect(tracer keeper.Tracer, parent string, start sharding.Start) sharding.Start {
	do, name := start.Do, start.Effect
	start.Do = func(ctx context.Context, system sharding.System) (reply []byte, err error) {
		span := tracer.Effect(name, parent)
		if span == nil {
			return do(ctx, system)
		}
		err = &wire.PanicError{} // unless it returns
		defer func() { wire.EndSpan(span, err) }()
		return do(span.Into(ctx), system)
	}
	return start
}
