package delivery

import (
	"context"
	"errors"
	"slices"

	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// Enqueue numbers a new Send or effect, and writes its row. A Send gets its position. The caller must commit m with
// the row, so that positions never decrease.
func (o *Outbox) Enqueue(s *Item, epoch sharding.Epoch, m *rows.Meta, out *rows.Output) {
	s.Number = m.NextWork()
	if s.Effect == "" {
		m.Epoch = max(m.Epoch, epoch, 1)
		s.Epoch, s.At = m.Epoch, m.Now
	}
	o.add(s)
	out.Write(s.Row())
}

// Deliver returns the attempt that sends a batch, and ends with its receipt. The batch starts with first, which Begin
// has returned. After a failure it has only that Send. from identifies the sender, and system is only used for tracing.
func (o *Outbox) Deliver(first *Item, from sharding.Incarnation, m *rows.Meta, system sharding.System) sharding.Start {
	b, size := Batch{From: from}, 0
	var tracer keeper.Tracer // nil: no Send has a trace
	for i, s := range o.lane(first.receiver()) {
		size += len(s.Payload)
		if i > 0 && (i == MaxBatchSends || size > MaxBatchBytes || first.Retry != nil) {
			break
		}
		b.Sends = append(b.Sends, Envelope{
			Position:   Position{Epoch: s.Epoch, At: s.At, Number: s.Number},
			Payload:    s.Payload,
			Salt:       s.Salt,
			Key:        s.Key,
			WantsReply: s.Callback(m) != "",
			Skip:       s.Skip,
			Trace:      s.Trace,
		})
		if s.Trace != "" {
			tracer = system.(keeper.Tracer)
		}
	}
	to, batched := first.receiver(), first.Epoch != 0
	if tracer != nil {
		return sharding.Start{Number: first.Number, Do: traceDelivery(tracer, to, b, batched)}
	}
	return sharding.Start{Number: first.Number, Do: sendBatch(to, b, batched)}
}

// attempt is the type of sharding.Start.Do.
type attempt = func(ctx context.Context, system sharding.System) ([]byte, error)

func sendBatch(to receiver, b Batch, batched bool) attempt {
	return func(ctx context.Context, system sharding.System) ([]byte, error) {
		if batched {
			reply, err := system.AskEntity(ctx, to.t, to.id, Encode(b))
			if !errors.Is(err, sharding.ErrBadMessage) || b.Sends[0].Skip {
				return reply, err
			}
			// The receiver is not a durable entity, so it reads no batches and has applied none.
		}
		return askWithKey(ctx, system, to, b.From, b.Sends[0])
	}
}

// askWithKey delivers one Send without a batch, and returns a receipt.
func askWithKey(ctx context.Context, system sharding.System, to receiver, from sharding.Incarnation, s Envelope) (
	[]byte, error,
) {
	a := Answer{Position: s.Position}
	client, seq := keyParts(s.Key, from, s.Salt, s.Position.Number)
	keyed := sharding.WithCommand(ctx, client, seq)
	reply, err := system.AskEntity(keyed, to.t, to.id, s.Payload)
	switch refusal := wire.RefusalOf(err); {
	case err == nil:
		a.Reply = reply
	case refusal != nil:
		a.Refused = refusal
	case errors.Is(err, sharding.ErrEntityID), len(s.Payload) > MaxSendBytes && errors.Is(err, sharding.ErrBadMessage),
		errors.Is(err, sharding.ErrBadMessage) && reason.Of(err) == reason.InternalCommand:
		a.Refused = wire.NewRefusal(CodeBadMessage, err.Error())
	default:
		unreachable := errors.Is(err, sharding.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded)
		if unreachable || s.Position.Epoch != 0 {
			return nil, err
		}
		// An error without a code may be final all the same. The receiver's idempotency record shows that.
		probe := Batch{From: from, Sends: []Envelope{{Position: s.Position}}}
		if reply, unknown := system.AskEntity(ctx, to.t, to.id, Encode(probe)); unknown == nil {
			return reply, nil
		}
		return nil, err
	}
	return Encode(Receipt{Answers: []Answer{a}}), nil
}

// Acknowledge handles the end of an attempt whose first Send is still unanswered. It passes each answer of the receipt
// to answered, which must call SetAnswer or Discard. If a Send has failed, it returns that Send and the cause. The
// caller parks it, which blocks the rest of its lane. If the receiver retains answers that no further batch will
// acknowledge, it calls owe last, with the arguments for Acks.Owe.
func (o *Outbox) Acknowledge(ended *sharding.Ended, answered func(*Item, Answer), owe func(*Item, Position)) (
	*Item, error,
) {
	var r Receipt
	sent := o.Get(ended.Number)
	to, err := sent.receiver(), ended.Err
	if first := o.lane(to)[0]; errors.Is(err, sharding.ErrOverloaded) { // not counted; the host delays the attempt
		o.requeue(first)
		return nil, nil
	}
	if err == nil {
		err = Decode(ended.Reply, &r)
	}
	switch {
	case err != nil:
		r.Answers = nil
	case r.Failure != "" || len(r.Answers) == 0:
		err = errors.New(r.Failure)
	}
	for _, a := range r.Answers {
		if lane := o.lane(to); len(lane) > 0 && lane[0].Number == a.Position.Number {
			answered(lane[0], a)
		}
	}
	if lane := o.lane(to); len(lane) > 0 && (err != nil || lane[0].Number == ended.Number) {
		if err == nil {
			err = errors.New("the receipt does not answer it")
		}
		return lane[0], err
	}
	if r.Retained != nil && len(o.lane(to)) == 0 {
		owe(sent, *r.Retained)
	}
	return nil, nil
}

// tracedAttempts is the number of failures after which work leaves its trace, which would otherwise grow forever.
const tracedAttempts = 10

// traceDelivery is sendBatch for envelopes that have the traces of their turns. Each gets a span, which the receiver
// continues.
func traceDelivery(tracer keeper.Tracer, to receiver, b Batch, batched bool) attempt {
	return func(ctx context.Context, system sharding.System) ([]byte, error) {
		sent := Batch{From: b.From, Sends: slices.Clone(b.Sends)}
		spans := make([]keeper.Span, len(sent.Sends))
		var first keeper.Span // the message that carries the batch has its trace
		for i := range sent.Sends {
			s := &sent.Sends[i]
			span := tracer.Send(to.t, to.id, s.Trace)
			s.Trace, spans[i] = "", span
			if span == nil {
				continue
			}
			if len(s.Payload) <= MaxSendBytes-keeper.MaxTrace {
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
	var r Receipt
	if err == nil {
		_ = Decode(reply, &r) // the entity reports a receipt that it cannot read
	}
	for i, span := range spans {
		switch {
		case i < len(r.Answers) && r.Answers[i].Refused != nil:
			wire.EndSpan(span, r.Answers[i].Refused)
		case i >= len(r.Answers) && r.Failure != "":
			wire.EndSpan(span, &sharding.EntityError{})
		default:
			wire.EndSpan(span, err)
		}
	}
}
