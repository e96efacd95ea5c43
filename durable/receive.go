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

// arrival is a batch at its receiver.
type arrival struct {
	batch
	sender    sender
	decisions []decision // of a service, one for each Send; nil: each Send calls for its own
	shared    bool       // the call that made them has run more than one turn
}

// isProbe reports whether the batch only asks for a recorded refusal.
func (b *batch) isProbe() bool { return len(b.Sends) == 1 && b.Sends[0].Position.Epoch == 0 }

func senderKey(from sharding.Incarnation) []byte {
	return append([]byte(keeper.SenderPrefix), from[:]...)
}

func (e *entity) readSender(a *arrival) error {
	value, err := e.host.Row(senderKey(a.From))
	if value != nil {
		err = rowDecoding.Unmarshal(value, &a.sender)
	}
	return err
}

// receive applies the new Sends of a batch, and replies with a receipt. No error of it wraps sharding.ErrBadMessage,
// which tells the sender that the receiver reads no batches.
func (e *entity) receive(in *sharding.Incoming, out *output) {
	var a arrival
	if err := unframe(in.Payload, &a.batch); err != nil {
		out.Err = fmt.Errorf("a batch of Sends cannot be read: %w", err)
		return
	}
	if a.isProbe() {
		out.Reply, out.Err = e.recordedRefusal(a.From, a.Sends[0].Position)
		return
	}
	if err := e.readSender(&a); err != nil {
		out.Err, out.Unbegun = err, true
		return
	}
	out.Reply = e.applyBatch(in, &a, out)
}

// applyBatch returns the receipt.
func (e *entity) applyBatch(in *sharding.Incoming, b *arrival, out *output) []byte {
	var r receipt
	var err error
	from := &b.sender
	before, size := from.Applied, 0
	for i, s := range b.Sends {
		if b.decisions != nil {
			e.remote.next = &b.decisions[i]
		}
		var a answer
		if s.Position.compare(from.Applied) <= 0 {
			a = from.repeat(s)
		} else if a, err = e.apply(in, b.From, s, b.shared, out); err != nil {
			r.Failure = errorText(err)
			break
		} else if from.Applied = s.Position; a.Reply != nil || a.Refused != nil {
			from.Answers = append(from.Answers, a)
		}
		if size += a.size(); size <= batchBytes || len(r.Answers) == 0 {
			r.Answers = append(r.Answers, a)
		}
		if b.decisions == nil && (size > batchBytes || from.Applied != before && e.full(out)) {
			break // the sender repeats the rest
		}
	}
	if b.decisions != nil {
		e.remote.next = nil
	}
	if from.Applied != before {
		first := b.Sends[0].Position
		from.Answers = slices.DeleteFunc(from.Answers, func(a answer) bool { return a.Position.compare(first) < 0 })
		e.markBatches(out)
		out.write(rowOf(senderKey(b.From), from))
	}
	return framed(r)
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

func (s *envelope) call(from sharding.Incarnation) call {
	key := keyOfWork(from, s.Salt, s.Position.Number)
	return call{payload: s.Payload, key: key, cause: bySender, queued: true, wantsReply: s.Wanted, trace: s.Trace}
}

// apply runs the command of a Send. An error means that nothing has changed and the sender must retry. That includes a
// command or a message that this release of the program does not know.
func (e *entity) apply(in *sharding.Incoming, from sharding.Incarnation, s envelope, shared bool, out *output) (
	answer, error,
) {
	a := answer{Position: s.Position}
	if s.Skip {
		a.Refused = skipped()
		return a, nil
	}
	commits := shared && e.remote.next.outcome.Commits()
	r := e.run(in, s.call(from), out)
	if shared && r.committed != commits {
		panic("durable: a Send of a shared call was not accepted: " + errorText(r.err)) // nothing has been written
	}
	switch a.Refused = refusalOf(r.err); {
	case a.Refused != nil:
	case r.forbidden:
		a.Refused = newRefusal(codeBadMessage, r.err.Error())
	case !r.committed:
		return a, r.err
	case r.err != nil: // Keep has committed the changes, so the Send must not run again
		a.Refused = newRefusal(codeFailed, r.err.Error())
	case s.Wanted:
		a.Reply = r.reply
	}
	if a.Refused != nil {
		a.Refused.Text = shorten(a.Refused.Text, batchBytes)
	}
	return a, nil
}
