package durable

import (
	"errors"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// This file is the receiver's side of the protocol in batch.go.

// sender is the row that a receiver has for each entity that has sent to it.
type sender struct {
	Applied position `cbor:"0,keyasint"`           // the highest
	Answers []answer `cbor:"1,keyasint,omitempty"` // not acknowledged yet, except those with nothing to say
}

// repeat returns the answer to a Send that is not above Applied.
func (s *sender) repeat(dup envelope) answer {
	if i := slices.IndexFunc(s.Answers, func(a answer) bool { return a.Position == dup.Position }); i >= 0 {
		return s.Answers[i]
	}
	return answer{Position: dup.Position, Lost: dup.Wanted}
}

// arrival is a batch at its receiver, with the receiver's row for its sender.
type arrival struct {
	batch
	sender sender
}

// decidedBatch is a batch, and what a service has decided on its Sends.
type decidedBatch struct {
	arrival
	decisions []decision // one for each Send; nil: each Send runs its handler, or calls the service, by itself
	shared    bool       // the call that made them has run more than one turn
}

// isProbe reports whether the batch only asks for a recorded refusal.
func (b *batch) isProbe() bool { return len(b.Sends) == 1 && b.Sends[0].Position.Epoch == 0 }

func senderKey(from sharding.Incarnation) []byte {
	return append([]byte(keeper.SenderPrefix), from[:]...)
}

// readSender reads the row of the batch's sender. It precedes the following methods.
func (a *arrival) readSender(stored keeper.Reader) error {
	value, err := stored.Row(senderKey(a.From))
	if value != nil {
		err = rowDecoding.Unmarshal(value, &a.sender)
	}
	return err
}

// receive applies the new Sends of a batch, and replies with a receipt. No error of it wraps sharding.ErrBadMessage,
// which tells the sender that the receiver reads no batches.
func (e *entity) receive(in *sharding.Incoming, out *output) {
	var a decidedBatch
	if err := unframe(in.Payload, &a.batch); err != nil {
		out.Err = fmt.Errorf("a batch of Sends cannot be read: %w", err)
		return
	}
	if a.isProbe() {
		out.Reply, out.Err = e.recordedRefusal(a.From, a.Sends[0].Position)
		return
	}
	if err := a.readSender(e.host); err != nil {
		out.Err, out.Unbegun = err, true
		return
	}
	out.Reply = e.applyBatch(in, &a, out)
}

// applied returns the highest position of the sender that has been applied or refused.
func (a *arrival) applied() position { return a.sender.Applied }

// storedBytes estimates the size of the answers in the sender's row.
func (a *arrival) storedBytes() (size int) {
	for i := range a.sender.Answers {
		size += a.sender.Answers[i].size()
	}
	return size
}

// receive applies the new Sends of the batch in order, and returns the encoded receipt and the sender's row. The caller
// must commit that row atomically with the changes of apply, before it replies. Its key is nil if nothing has changed.
//
// apply runs the Send with an index. If it returns an error, it must have changed nothing. full reports whether the
// journal record can take no further Send. If full is nil, the caller has made sure that the whole batch fits.
func (a *arrival) receive(apply func(i int, s envelope) (answer, error), full func() bool) ([]byte, sharding.Row) {
	var r receipt
	from := &a.sender
	before, size := from.Applied, 0
	for i, s := range a.Sends {
		result, err := from.applyOnce(i, s, apply)
		if err != nil {
			r.Failure = errorText(err)
			break
		}
		size += result.size()
		if size <= batchBytes || len(r.Answers) == 0 {
			r.Answers = append(r.Answers, result)
		}
		if full != nil && (size > batchBytes || from.Applied != before && full()) {
			break // the sender repeats the rest
		}
	}
	if from.Applied == before {
		return framed(r), sharding.Row{}
	}
	first := a.Sends[0].Position // it acknowledges the answers before it
	from.Answers = slices.DeleteFunc(from.Answers, func(old answer) bool { return old.Position.compare(first) < 0 })
	return framed(r), rowOf(senderKey(a.From), from)
}

// applyOnce answers a duplicate from the row. It applies or skips any other Send, and advances the row.
func (s *sender) applyOnce(i int, send envelope, apply func(int, envelope) (answer, error)) (a answer, err error) {
	switch {
	case send.Position.compare(s.Applied) <= 0:
		return s.repeat(send), nil
	case send.Skip:
		a.Refused = skipped()
	default:
		a, err = apply(i, send)
		if err != nil {
			return a, err
		}
	}
	a.Position, s.Applied = send.Position, send.Position
	if a.Reply != nil || a.Refused != nil {
		s.Answers = append(s.Answers, a)
	}
	return a, nil
}

// scrubSender removes the answers from a sender's row, for a purge. The position stays, so a duplicate is still not
// applied. A row that cannot be decoded is deleted.
func scrubSender(r sharding.Row) (clean sharding.Row, changed bool) {
	var from sender
	if rowDecoding.Unmarshal(r.Value, &from) != nil {
		return gone(r.Key), true
	}
	return rowOf(r.Key, sender{Applied: from.Applied}), len(from.Answers) > 0
}

// applyBatch runs the new Sends of a batch, and returns the receipt.
func (e *entity) applyBatch(in *sharding.Incoming, b *decidedBatch, out *output) []byte {
	var full func() bool
	if b.decisions == nil {
		full = func() bool { return e.full(out) }
	}
	reply, row := b.receive(func(i int, s envelope) (answer, error) {
		c := callOfSend(b.From, s)
		if b.decisions != nil {
			c.decision = &b.decisions[i]
		}
		return e.apply(in, c, b.shared, out)
	}, full)
	if row.Key != nil {
		e.markBatches(out)
		out.write(row)
	}
	return reply
}

// recordedRefusal returns a receipt for a Send without a batch whose error was final, as after Keep. It applies
// nothing.
func (e *entity) recordedRefusal(from sharding.Incarnation, p position) ([]byte, error) {
	rec, err := e.findRecord(from, p.Number)
	switch {
	case err != nil:
		return nil, err
	case rec == nil || rec.Refused == nil && rec.Text == "":
		return nil, errors.New("the Send has not been refused")
	case rec.Refused == nil:
		rec.Refused = newRefusal(codeFailed, rec.Text)
	}
	return framed(receipt{Answers: []answer{{Position: p, Refused: rec.Refused}}}), nil
}

func callOfSend(from sharding.Incarnation, s envelope) call {
	key := keyOfWork(from, s.Salt, s.Position.Number)
	return call{payload: s.Payload, key: key, cause: bySender, queued: true, wantsReply: s.Wanted, trace: s.Trace}
}

// apply runs the command of a Send. An error means that nothing has changed and the sender must retry. That includes a
// command or a message that this release of the program does not know.
func (e *entity) apply(in *sharding.Incoming, c call, shared bool, out *output) (answer, error) {
	r := e.run(in, c, out)
	if shared && r.committed != c.decision.outcome.Commits() {
		panic("durable: a Send of a shared call was not accepted: " + errorText(r.err)) // nothing has been written
	}
	a := answer{Refused: refusalOf(r.err)}
	switch {
	case a.Refused != nil:
	case r.forbidden:
		a.Refused = newRefusal(codeBadMessage, r.err.Error())
	case !r.committed:
		return a, r.err
	case r.err != nil: // Keep has committed the changes, so the Send must not run again
		a.Refused = newRefusal(codeFailed, r.err.Error())
	case c.wantsReply:
		a.Reply = r.reply
	}
	if a.Refused != nil {
		a.Refused.Text = shorten(a.Refused.Text, batchBytes)
	}
	return a, nil
}
