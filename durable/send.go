package durable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// This file is the sender's side of the protocol in batch.go. Effects take the same path, but have no order.

// enqueue numbers a new Send or effect, and writes its row. If batched is set, a Send gets its position. The caller
// must commit m with the row, so that positions never decrease.
func (o *outbox) enqueue(s *sending, epoch sharding.Epoch, batched bool, m *meta, out *output) {
	s.number = m.number()
	if batched && s.Effect == "" {
		m.Epoch = max(m.Epoch, epoch, 1)
		s.Epoch, s.At = m.Epoch, m.Now
	}
	o.add(s)
	out.write(s.row())
}

// startReady starts the attempts whose time has come. The runtime holds them until the output is committed.
func (e *entity) startReady(in *sharding.Incoming, out *output) {
	for s := e.outbox.begin(e.now); s != nil; s = e.outbox.begin(e.now) {
		if s.Effect == "" {
			out.Start = append(out.Start, e.outbox.deliver(s, e.self, &e.meta, in.System))
			continue
		}
		start := e.effect(in.Context, s)
		if tracer, ok := in.System.(keeper.Tracer); ok && s.trace != "" {
			start = traceEffect(tracer, s.trace, start)
		}
		out.Start = append(out.Start, start)
	}
}

// callback returns the command that takes the answer. There is none if the entity has deleted itself since.
func (s *sending) callback(m *meta) string {
	if s.number <= m.Deleted {
		return ""
	}
	return s.Then
}

// deliver returns the attempt that sends a batch, and ends with its receipt. The batch starts with first, which Begin
// has returned. After a failure it has only that Send. from identifies the sender, and system is only used for tracing.
func (o *outbox) deliver(first *sending, from sharding.Incarnation, m *meta, system sharding.System) sharding.Start {
	b, size := batch{From: from}, 0
	var tracer keeper.Tracer // nil: no Send has a trace
	for i, s := range o.lane(first.receiver()) {
		size += len(s.Payload)
		if i > 0 && (i == batchSends || size > batchBytes || first.Retry != nil) {
			break
		}
		b.Sends = append(b.Sends, envelope{
			Position: position{Epoch: s.Epoch, At: s.At, Number: s.number},
			Payload:  s.Payload,
			Salt:     s.Salt,
			Wanted:   s.callback(m) != "",
			Skip:     s.Skip,
			Trace:    s.trace,
		})
		if s.trace != "" {
			tracer = system.(keeper.Tracer)
		}
	}
	to, batched := first.receiver(), first.Epoch != 0
	if tracer != nil {
		return sharding.Start{Number: first.number, Do: traceDelivery(tracer, to, b, batched)}
	}
	return sharding.Start{Number: first.number, Do: sendBatch(to, b, batched)}
}

// attempt is the type of sharding.Start.Do.
type attempt = func(ctx context.Context, system sharding.System) ([]byte, error)

func sendBatch(to receiver, b batch, batched bool) attempt {
	return func(ctx context.Context, system sharding.System) ([]byte, error) {
		if batched {
			reply, err := system.AskEntity(ctx, to.t, to.id, framed(b))
			if !errors.Is(err, sharding.ErrBadMessage) || b.Sends[0].Skip {
				return reply, err
			}
			// The receiver reads no batches, so it has applied none: its kind is not durable.
		}
		return askWithKey(ctx, system, to, b.From, b.Sends[0])
	}
}

// askWithKey delivers one Send without a batch, and returns a receipt.
func askWithKey(ctx context.Context, system sharding.System, to receiver, from sharding.Incarnation, s envelope) (
	[]byte, error,
) {
	a := answer{Position: s.Position}
	keyed := sharding.WithCommand(ctx, salted(from, s.Salt), s.Position.Number)
	reply, err := system.AskEntity(keyed, to.t, to.id, s.Payload)
	switch refusal := refusalOf(err); {
	case err == nil:
		a.Reply = reply
	case refusal != nil:
		a.Refused = refusal
	case errors.Is(err, sharding.ErrEntityID), len(s.Payload) > maxSend && errors.Is(err, sharding.ErrBadMessage),
		errors.Is(err, sharding.ErrBadMessage) && strings.Contains(err.Error(), forbiddenText):
		a.Refused = newRefusal(codeBadMessage, err.Error())
	default:
		unreachable := errors.Is(err, sharding.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded)
		if unreachable || s.Position.Epoch != 0 {
			return nil, err
		}
		// An error without a code may be final all the same. The receiver's record tells.
		probe := batch{From: from, Sends: []envelope{{Position: s.Position}}}
		if reply, unknown := system.AskEntity(ctx, to.t, to.id, framed(probe)); unknown == nil {
			return reply, nil
		}
		return nil, err
	}
	return framed(receipt{Answers: []answer{a}}), nil
}

// effect makes one attempt at an effect.
func (e *entity) effect(of sharding.Context, s *sending) sharding.Start {
	name, payload, key := s.Effect, s.Payload, keyOfWork(e.self, s.Salt, s.number)
	this := contract.Attempt{
		Number:  s.attempt(),
		Timeout: time.Duration(s.options().Timeout) * time.Millisecond,
		Limited: s.options().Attempts > 0,
	}
	effect, timeout := e.kind.effects[name], cmp.Or(this.Timeout, e.kind.tryFor)
	wanted := s.callback(&e.meta) != ""
	if e.remote != nil {
		effect, timeout = e.remote.effect, 0 // see contract.Service
	}
	typ, id, with := of.Type(), of.ID(), s.options()
	do := func(ctx context.Context, system sharding.System) ([]byte, error) {
		if effect == nil {
			return nil, fmt.Errorf("the kind has no effect %q any more: add durable.Outside", name)
		}
		if timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, timeout)
			defer cancel()
		}
		reply, err := effect(withLog(contract.WithAttempt(ctx, this), system, typ, id, with), key, payload)
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() != nil && this.Timeout == 0 {
			err = fmt.Errorf("%w: a try may take %s (Options.EffectTimeout)", err, timeout)
		}
		if err == nil && len(reply) > maxState {
			reply, err = nil, badResult(fmt.Errorf("it has %d bytes, and the limit is %d", len(reply), maxState))
		}
		if r := refusalOf(err); !wanted && r != nil && r.Code == contract.CodeBadResult {
			return nil, nil
		}
		return reply, err
	}
	return sharding.Start{Number: s.number, Do: do, Effect: name, Within: timeout}
}

// ended handles the completion of an attempt. It may be one that was started before the entity was last loaded.
func (e *entity) ended(in *sharding.Incoming, out *output) {
	s, err := e.outbox.get(in.Ended.Number), in.Ended.Err
	switch {
	case s == nil || s.Answer != nil: // another attempt has completed, or an operator has skipped it
	case s.Effect == "":
		failed, cause := e.outbox.acknowledge(in.Ended, func(s *sending, a answer) { e.answered(in, s, a, out) })
		if failed != nil {
			e.outbox.park(failed, e.failed(failed.Retry, failed.failure(cause), out), out)
		}
	case err == nil:
		e.answered(in, s, answer{Reply: in.Ended.Reply}, out)
	default:
		if h, ok := errors.AsType[keeper.Detached](err); ok {
			e.outbox.heartbeat(s, h.Generation, e.now, out)
		} else if refusal := refusalOf(err); refusal != nil {
			e.answered(in, s, answer{Refused: refusal}, out)
		} else {
			e.attemptFailed(in, s, err, out)
		}
	}
}

// answered finishes a Send or an effect. Its answer is handled in the same record or stored in it, so neither the
// receiver nor the effect is asked again.
func (e *entity) answered(in *sharding.Incoming, s *sending, a answer, out *output) {
	if in.Ended == nil { // the answer comes from an operator or a former owner
		e.cancelAttempt(s)
	}
	if s.callback(&e.meta) == "" {
		if a.Refused != nil {
			refused(s.Retry, s.failure(a.Refused), out)
		}
		if a.Refused != nil && s.Effect == "" && a.Refused.Code != codeSkipped { // an operator knows of a skip
			out.Undelivered = append(out.Undelivered, s.failure(fmt.Errorf("%s: %w", a.Refused.Code, a.Refused)))
		}
		e.outbox.discard(s, out)
		return
	}
	e.outbox.answer(s, a, e.batches)
	// Earlier answers go first. A service may be unavailable, so its answers are always stored.
	if e.remote != nil || e.full(out) || e.outbox.nextAnswer(e.now) != s {
		out.write(s.row())
		return
	}
	e.takeAnswer(in, s, out)
}

var errAnswerLost = errors.New("the receiver has applied or refused the Send, but no longer has the answer, because " +
	"it was purged, or this entity was restored from an older state: check the receiver, then skip the answer")

// takeAnswer runs the command that takes an answer. An answer that fails blocks nothing else.
func (e *entity) takeAnswer(in *sharding.Incoming, s *sending, out *output) {
	r := result{committed: true}
	switch then := s.callback(&e.meta); {
	case then == "":
	case s.Answer.Lost:
		r = result{err: errAnswerLost}
	default:
		key := keyOfWork(e.self, s.Salt, s.number)
		c := call{payload: s.Answer.command(then), key: key, cause: byAnswer, queued: true, trace: s.trace}
		c.context = s.options().context()
		r = e.run(in, c, out)
	}
	postponed := e.client().postpone(r)
	if postponed {
		return
	}
	f := sharding.Failure{What: "an answer", Name: s.Then, Err: r.err}
	if !r.settles() {
		e.outbox.park(s, e.failed(s.Retry, f, out), out)
		return
	}
	if !r.committed {
		refused(s.Retry, f, out)
	}
	e.outbox.discard(s, out)
}

// command returns the payload of the command that takes the answer. Its message is a Result, in the reply's format.
func (a *answer) command(name string) []byte {
	switch {
	case a.Refused != nil:
		return command(name, append(appendText([]byte{mapOfOne}, "refused"), encodeOwn(a.Refused)...))
	case len(a.Reply) == 0:
		return command(name, []byte{majorMap << 5})
	case keeper.HasFormat(a.Reply, sharding.FormatJSON):
		return jsonCommand(name, jsonCommand("value", a.Reply[1:])[1:])
	}
	return command(name, append(appendText([]byte{mapOfOne}, "value"), a.Reply[1:]...))
}

// failure describes a failed attempt for the log.
func (s *sending) failure(err error) sharding.Failure {
	if s.Effect != "" {
		return sharding.Failure{What: "an effect", Name: s.Effect, Err: err}
	}
	name, _, _ := openCommand(s.Payload) // the entity has encoded it
	return sharding.Failure{What: "a command to another entity", Name: name, To: string(s.Type) + "/" + s.ID, Err: err}
}

// acknowledge handles the end of an attempt whose first Send is still unanswered. It passes each answer of the receipt
// to answered, which must call SetAnswer or Discard. If a Send has failed, it returns that Send and the cause. The
// caller parks it, which blocks the rest of its lane.
func (o *outbox) acknowledge(ended *sharding.Ended, answered func(*sending, answer)) (*sending, error) {
	var r receipt
	to, err := o.get(ended.Number).receiver(), ended.Err
	if first := o.lane(to)[0]; errors.Is(err, sharding.ErrOverloaded) { // no failure; the runtime has paused
		o.requeue(first)
		return nil, nil
	}
	if err == nil {
		err = unframe(ended.Reply, &r)
	}
	switch {
	case err != nil:
		r.Answers = nil
	case r.Failure != "" || len(r.Answers) == 0:
		err = errors.New(r.Failure)
	}
	for _, a := range r.Answers {
		if lane := o.lane(to); len(lane) > 0 && lane[0].number == a.Position.Number {
			answered(lane[0], a)
		}
	}
	if lane := o.lane(to); len(lane) > 0 && (err != nil || lane[0].number == ended.Number) {
		if err == nil {
			err = errors.New("the receipt does not answer it")
		}
		return lane[0], err
	}
	return nil, nil
}
