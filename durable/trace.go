package durable

import (
	"context"
	"slices"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// Sends, effects and answers continue the trace of the turn that started them. They keep it only in memory, so traces
// change no row, and end when the entity is loaded again.

// tracedAttempts is the number of failures after which work leaves its trace, which would otherwise grow forever.
const tracedAttempts = 10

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
	case c.cause == byAlarm:
		return tracer.Turn(keeper.CauseAlarm, name, "")
	case c.cause == byAnswer:
		return tracer.Turn(keeper.CauseAnswer, name, c.trace)
	}
	return tracer.Turn(keeper.CauseSend, name, c.trace)
}

// endSpan completes a span that may be nil.
func endSpan(span keeper.Span, err error) {
	if span == nil {
		return
	}
	if refusal := refusalOf(err); refusal != nil {
		err = &sharding.EntityError{Code: refusal.Code}
	}
	span.End(err)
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

// traceDelivery is sendBatch for envelopes that have the traces of their turns. Each gets a span, which the receiver
// continues.
func traceDelivery(tracer keeper.Tracer, to receiver, b batch, batched bool) attempt {
	return func(ctx context.Context, system sharding.System) ([]byte, error) {
		sent := batch{From: b.From, Sends: slices.Clone(b.Sends)}
		spans := make([]keeper.Span, len(sent.Sends))
		var first keeper.Span // the message that carries the batch has its trace
		for i := range sent.Sends {
			s := &sent.Sends[i]
			span := tracer.Send(to.t, to.id, s.Trace)
			s.Trace, spans[i] = "", span
			if span == nil {
				continue
			}
			if len(s.Payload) <= maxSend-keeper.MaxTrace {
				s.Trace = span.Trace()
			}
			if first == nil || span.Sampled() && !first.Sampled() {
				first = span
			}
		}
		if first != nil {
			ctx = first.Into(ctx)
		}
		reply, err := sendBatch(to, sent, batched)(ctx, system)
		endSends(spans, reply, err)
		return reply, err
	}
}

func endSends(spans []keeper.Span, reply []byte, err error) {
	var r receipt
	if err == nil {
		_ = unframe(reply, &r) // the entity reports a receipt that it cannot read
	}
	for i, span := range spans {
		switch {
		case i < len(r.Answers) && r.Answers[i].Refused != nil:
			endSpan(span, r.Answers[i].Refused)
		case i >= len(r.Answers) && r.Failure != "":
			endSpan(span, &sharding.EntityError{})
		default:
			endSpan(span, err)
		}
	}
}

// traceEffect wraps an attempt at an effect in a span.
func traceEffect(tracer keeper.Tracer, parent string, start sharding.Start) sharding.Start {
	do, name := start.Do, start.Effect
	start.Do = func(ctx context.Context, system sharding.System) (reply []byte, err error) {
		span := tracer.Effect(name, parent)
		if span == nil {
			return do(ctx, system)
		}
		err = &panicError{} // unless it returns
		defer func() { endSpan(span, err) }()
		return do(span.Into(ctx), system)
	}
	return start
}

// withTrace adds the trace that a node has sent to a service, if any.
func withTrace(ctx context.Context, traceparent, tracestate string) context.Context {
	if traceparent == "" {
		return ctx
	}
	return sharding.WithTrace(ctx, traceparent, tracestate)
}
