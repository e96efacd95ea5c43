package machine

import (
	"errors"
	"fmt"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// startReady starts the attempts whose time has come. The runtime holds them until the output is committed.
func (e *entity) startReady(in *sharding.Incoming, out *rows.Output) {
	for s := e.outbox.Begin(e.now); s != nil; s = e.outbox.Begin(e.now) {
		if s.Effect == "" {
			out.Start = append(out.Start, e.outbox.Deliver(s, e.self, &e.meta, in.System))
			continue
		}
		start := e.effectAttempt(in.Context, s)
		if tracer, ok := in.System.(keeper.Tracer); ok && s.Trace != "" {
			start = traceEffect(tracer, s.Trace, start)
		}
		out.Start = append(out.Start, start)
	}
	if in.Payload == nil {
		e.acks.Start(e.self, e.now, out)
	}
}

// handleCompletion handles the completion of an attempt. It may be one that was started before the entity was last
// loaded.
func (e *entity) handleCompletion(in *sharding.Incoming, out *rows.Output) {
	s, err := e.outbox.Get(in.Ended.Number), in.Ended.Err
	switch {
	case delivery.IsAck(in.Ended):
		e.acks.Complete(in.Ended, e.now, e.host.DiskFull(), out)
	case s == nil || s.Answer != nil: // another attempt has completed, or an operator has skipped it
	case s.Effect == "":
		failed, cause := e.outbox.Acknowledge(in.Ended,
			func(s *delivery.Item, a delivery.Answer) { e.handleAnswer(in, s, a, out) },
			func(s *delivery.Item, upTo delivery.Position) { e.acks.Owe(s, upTo, e.now, out) })
		if failed != nil {
			e.outbox.Park(failed, e.countFailure(failed.Retry, failed.Failure(cause), out), out)
		}
	case err == nil:
		e.handleAnswer(in, s, delivery.Answer{Reply: in.Ended.Reply}, out)
	default:
		if h, ok := errors.AsType[keeper.Detached](err); ok {
			e.outbox.Heartbeat(s, h.Generation, e.now, out)
		} else if refusal := wire.RefusalOf(err); refusal != nil {
			e.handleAnswer(in, s, delivery.Answer{Refused: refusal}, out)
		} else {
			e.attemptFailed(in, s, err, out)
		}
	}
}

// handleAnswer finishes a Send or an effect. Its answer is handled in the same record or stored in it, so neither the
// receiver nor the effect is asked again.
func (e *entity) handleAnswer(in *sharding.Incoming, s *delivery.Item, a delivery.Answer, out *rows.Output) {
	if in.Ended == nil { // the answer comes from an operator or a former owner
		e.cancelAttempt(s)
	}
	if s.Callback(&e.meta) == "" {
		if a.Refused != nil {
			reportRefusal(s.Retry, s.Failure(a.Refused), out)
		}
		if a.Refused != nil && s.Effect == "" && a.Refused.Code != delivery.CodeSkipped { // an operator knows of a skip
			out.Undelivered = append(out.Undelivered, s.Failure(fmt.Errorf("%s: %w", a.Refused.Code, a.Refused)))
		}
		e.outbox.Discard(s, out)
		return
	}
	e.outbox.SetAnswer(s, a)
	// Earlier answers go first. A service may be unavailable, so its answers are always stored.
	if e.remote != nil || e.full(out) || e.outbox.NextAnswer(e.now) != s {
		out.Write(s.Row())
		return
	}
	e.runAnswer(in, s, out)
}

var errAnswerLost = errors.New("the receiver has applied or refused the Send, but no longer has the answer, because " +
	"it was purged, or this entity was restored from an older state: check the receiver, then skip the answer")

// runAnswer runs the command that takes an answer. An answer that fails blocks nothing else.
func (e *entity) runAnswer(in *sharding.Incoming, s *delivery.Item, out *rows.Output) {
	r := result{committed: true}
	switch then := s.Callback(&e.meta); {
	case then == "":
	case s.Answer.Lost:
		r = result{err: errAnswerLost}
	default:
		key := delivery.WorkKey(s.Key, e.self, s.Salt, s.Number)
		c := call{payload: s.Answer.Command(then), key: key, cause: program.ByAnswer, queued: true, trace: s.Trace}
		c.context = s.Settings().ContextJSON()
		r = e.run(in, c, out)
	}
	postponed := e.client().postpone(r)
	if postponed {
		return
	}
	f := sharding.Failure{What: "an answer", Name: s.Then, Err: r.err}
	if !r.isFinal() {
		e.outbox.Park(s, e.countFailure(s.Retry, f, out), out)
		return
	}
	if !r.committed {
		reportRefusal(s.Retry, f, out)
	}
	e.outbox.Discard(s, out)
}

// salt returns the salt for new work.
func (e *entity) salt(out *rows.Output) uint64 {
	e.markBatches(out)
	return max(e.host.Generation(), 1)
}

// decidedBatch is a batch, and what a service has decided on its Sends.
type decidedBatch struct {
	delivery.Inbound
	decisions []decision // one for each Send; nil: each Send runs its handler, or calls the service, by itself
	shared    bool       // the call that made them has run more than one turn
}

// receive applies the new Sends of a batch, and replies with a receipt. No error of it wraps sharding.ErrBadMessage,
// which tells the sender that the receiver reads no batches.
func (e *entity) receive(in *sharding.Incoming, out *rows.Output) {
	var a decidedBatch
	if err := delivery.Decode(in.Payload, &a.Batch); err != nil {
		out.Err = fmt.Errorf("a batch of Sends cannot be read: %w", err)
		return
	}
	if a.IsProbe() {
		out.Reply, out.Err = e.recordedRefusal(a.From, a.Sends[0].Position)
		return
	}
	if err := a.ReadSender(e.host); err != nil {
		out.Err, out.Unbegun = err, true
		return
	}
	out.Reply = e.applyBatch(in, &a, out)
}

// applyBatch runs the new Sends of a batch, and returns the receipt.
func (e *entity) applyBatch(in *sharding.Incoming, b *decidedBatch, out *rows.Output) []byte {
	var full func() bool
	if b.decisions == nil {
		full = func() bool { return e.full(out) }
	}
	reply, row := b.Receive(func(i int, s delivery.Envelope) (delivery.Answer, error) {
		c := callOfSend(b.From, s)
		if b.decisions != nil {
			c.decision = &b.decisions[i]
		}
		return e.applySend(in, c, b.shared, out)
	}, full)
	if row.Key != nil {
		e.markBatches(out)
		out.Write(row)
	}
	return reply
}

// recordedRefusal returns a receipt for a Send without a batch whose error was final, as after Keep. It applies
// nothing.
func (e *entity) recordedRefusal(from sharding.Incarnation, p delivery.Position) ([]byte, error) {
	rec, err := e.findRecord(from, p.Number)
	switch {
	case err != nil:
		return nil, err
	case rec == nil || rec.Refused == nil && rec.ErrorText == "":
		return nil, errors.New("the Send has not been refused")
	case rec.Refused == nil:
		rec.Refused = wire.NewRefusal(delivery.CodeFailed, rec.ErrorText)
	}
	return delivery.Encode(delivery.Receipt{Answers: []delivery.Answer{{Position: p, Refused: rec.Refused}}}), nil
}

func callOfSend(from sharding.Incarnation, s delivery.Envelope) call {
	key := delivery.WorkKey(s.Key, from, s.Salt, s.Position.Number)
	return call{
		payload: s.Payload, key: key, cause: program.BySender, queued: true, wantsReply: s.WantsReply, trace: s.Trace,
	}
}

// applySend runs the command of a Send. An error means that nothing has changed and the sender must retry. That
// includes a command or a message that this release of the program does not know.
func (e *entity) applySend(in *sharding.Incoming, c call, shared bool, out *rows.Output) (delivery.Answer, error) {
	r := e.run(in, c, out)
	if shared && r.committed != c.decision.outcome.Commits() {
		panic("durable: a Send of a shared call was not accepted: " + wire.ErrorText(r.err)) // nothing has been written
	}
	a := delivery.Answer{Refused: wire.RefusalOf(r.err)}
	switch {
	case a.Refused != nil:
	case r.forbidden:
		a.Refused = wire.NewRefusal(delivery.CodeBadMessage, r.err.Error())
	case !r.committed:
		return a, r.err
	case r.err != nil: // Keep has committed the changes, so the Send must not run again
		a.Refused = wire.NewRefusal(delivery.CodeFailed, r.err.Error())
	case c.wantsReply:
		a.Reply = r.reply
	}
	if a.Refused != nil {
		a.Refused.Text = wire.Truncate(a.Refused.Text, delivery.MaxBatchBytes)
	}
	return a, nil
}

// countFailure counts a failed attempt, reports it for the log, and returns the new description.
func (e *entity) countFailure(was *delivery.Retry, f sharding.Failure, out *rows.Output) *delivery.Retry {
	r := &delivery.Retry{
		Tries: 1, Since: e.now, Last: e.now, Generation: e.host.Generation(), Error: wire.ErrorText(f.Err),
	}
	if was != nil {
		r.Tries, r.Since = was.Tries+1, was.Since
	}
	f.Tries, f.Again = r.Tries, r.Backoff()
	out.Failed = &f
	return r
}

// reportRefusal reports a refusal that no command receives.
func reportRefusal(was *delivery.Retry, f sharding.Failure, out *rows.Output) {
	f.Tries = 1
	if was != nil {
		f.Tries += was.Tries
	}
	out.Failed = &f
}

// isFinal reports whether an alarm or an answer is finished: its handler has succeeded, or has itself refused it.
func (r result) isFinal() bool { return r.committed || !r.rejected && wire.RefusalOf(r.err) != nil }
