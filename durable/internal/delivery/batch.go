// Package delivery applies Sends, the commands between entities, exactly once and in order for each pair of sender and
// receiver. The network may lose, repeat and reorder messages, and either side may crash. The package runs no handler.
// It relies on the host, or runtime (the node or test kit that runs the entity), to commit a rows.Output atomically,
// as one journal record, before any of its messages leaves. rows.Meta has the entity's stored clock and counters.
//
//  1. The sender stores each Send with the changes of its turn (one run of a handler), at a [Position] above all
//     earlier ones: [Outbox.Enqueue].
//  2. It keeps one [Batch] in flight per receiver, with its first unanswered Sends to that receiver, and repeats them
//     until they are answered: [Outbox.Begin], [Outbox.Deliver]. So none is lost or overtaken.
//  3. The receiver has one row per sender, with the highest position that it has applied. It applies the Sends above
//     that position in order, stops at the first that fails, and commits the row with their changes:
//     [Inbound.Receive]. So none is applied twice. The row outlives even a deletion, because a duplicate may arrive at
//     any time.
//  4. The [Receipt] has an [Answer] for each Send, also for duplicates: a reply, or a refusal, which is a final error.
//     The sender commits the answers before its next batch leaves: [Outbox.Acknowledge].
//  5. So the first position of a batch acknowledges all earlier answers, and the receiver stores only the later ones.
//  6. If no batch follows, the sender acknowledges the last answers with an empty one: [Acks]. That needs cluster
//     version 11. A single short reply stays instead.
//
// The outbox also holds effects, which call external systems at least once and in any order, and answers that wait for
// their handler. All three are called work. A generation is a random number that changes whenever the entity's shard
// starts on a node. A purge is an operator's erasure of an entity's data. Times are in ns since 1970.
//
// Until cluster version 4 is active, a Send is a request with an idempotency key, one at a time per receiver. Sends
// that were created then finish that way, because the receiver may already have recorded their keys.
package delivery

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"

	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/sharding"
)

// Limits of a batch. A batch and a receipt always have room for one Send.
const (
	MaxBatchSends = 64
	MaxBatchBytes = 1 << 20
	MaxSendBytes  = keeper.MaxPayload - 256 // bytes of a Send's message or reply
)

// Position orders the Sends of one sender. The number alone would repeat after the sender's shard has been recovered
// from an older replica, which raises the epoch, or restored from a backup, which happens later.
type Position struct {
	_      struct{}       `cbor:",toarray"`
	Epoch  sharding.Epoch // of the sender's shard; it rises with each new owner
	At     int64          // the sender's time, which never decreases within an epoch
	Number uint64         // Item.Number
}

// Compare orders positions by epoch, then time, then number.
func (p Position) Compare(o Position) int {
	return cmp.Or(cmp.Compare(p.Epoch, o.Epoch), cmp.Compare(p.At, o.At), cmp.Compare(p.Number, o.Number))
}

// Batch is the message that carries Sends. From is the 128-bit ID of the sending entity, and the positions ascend.
type Batch struct {
	From  sharding.Incarnation `cbor:"0,keyasint"`
	Sends []Envelope           `cbor:"1,keyasint"`
	// Acked is set in a batch without Sends. The sender has committed all answers up to that position.
	Acked *Position `cbor:"2,keyasint,omitempty"`
}

// Envelope is a Send within a batch.
type Envelope struct {
	Position   Position `cbor:"0,keyasint"`
	Payload    []byte   `cbor:"1,keyasint,omitempty"`
	Salt       uint64   `cbor:"2,keyasint,omitempty"` // see WorkKey
	WantsReply bool     `cbor:"3,keyasint,omitempty"` // the sender needs the reply
	Skip       bool     `cbor:"4,keyasint,omitempty"` // refuse it, unless it has been applied
	Trace      string   `cbor:"5,keyasint,omitempty"` // the trace context, from cluster version 7 on

	Key sharding.Incarnation `cbor:"6,keyasint,omitzero"` // see WorkKey
}

// Receipt answers the first Sends of a batch.
type Receipt struct {
	Answers []Answer `cbor:"0,keyasint,omitempty"`
	Failure string   `cbor:"1,keyasint,omitempty"` // of the Send after those
	// Retained is set if the receiver wants to drop its stored answers. It is the position that acknowledges them.
	Retained *Position `cbor:"2,keyasint,omitempty"`
}

// Answer is how a Send or an effect ended.
type Answer struct {
	Position Position      `cbor:"0,keyasint"`
	Reply    []byte        `cbor:"1,keyasint,omitempty"`
	Refused  *wire.Refusal `cbor:"2,keyasint,omitempty"`
	// Lost is set if the receiver has applied or refused the Send but no longer has its answer. That takes a purge of
	// the receiver, or a sender whose state has gone back in time.
	Lost bool `cbor:"3,keyasint,omitempty"`
}

// size estimates the encoded bytes of the answer.
func (a *Answer) size() int {
	if a.Refused != nil {
		return 64 + len(a.Refused.Code) + len(a.Refused.Text)
	}
	return 64 + len(a.Reply)
}

// The codes of the refusals that Drover makes for a Send or an effect.
const (
	CodeBadMessage = "bad-message"
	CodeFailed     = "failed"
	CodeSkipped    = "skipped"
)

// Skipped returns the answer to work that an operator has skipped.
func Skipped() *wire.Refusal {
	return &wire.Refusal{Code: CodeSkipped, Text: "an operator has skipped it"}
}

// Encode encodes a batch or a receipt as a payload.
func Encode(v any) []byte { return append([]byte{byte(keeper.FormatBatch)}, rows.Encode(v)...) }

// Decode is the inverse of Encode.
func Decode(payload []byte, v any) error {
	if !keeper.HasFormat(payload, keeper.FormatBatch) {
		return fmt.Errorf("want the format %d", keeper.FormatBatch)
	}
	return rows.Decoder.Unmarshal(payload[1:], v)
}

// An alarm is a command that an entity has scheduled for itself.

// WorkKey returns the idempotency key that the handler of a Send, an effect or an alarm sees. The salt is the host's
// generation when the work was created, and keeps keys unique when a restore makes numbers repeat. Work from before
// cluster version 4 has none, so that every release computes the same key for it.
//
// From version 14, work that an alarm, a Send or an answer has created has a derived key, which replaces all of that.
func WorkKey(derived, entity sharding.Incarnation, salt, number uint64) string {
	return FormatKey(keyParts(derived, entity, salt, number))
}

func keyParts(derived, entity sharding.Incarnation, salt, number uint64) (client sharding.Incarnation, seq uint64) {
	if !derived.IsZero() {
		return derived, 1
	}
	return salted(entity, salt), number
}

func salted(entity sharding.Incarnation, salt uint64) sharding.Incarnation {
	if salt == 0 {
		return entity
	}
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(entity[:], salt))
	return sharding.Incarnation(sum[:16])
}

// FormatKey returns an idempotency key as handlers see it.
func FormatKey(client sharding.Incarnation, seq uint64) string {
	return client.String() + "-" + strconv.FormatUint(seq, 10)
}

// IsProbe reports whether the batch applies nothing, and only asks whether a Send without a batch was refused.
func (b *Batch) IsProbe() bool { return len(b.Sends) == 1 && b.Sends[0].Position.Epoch == 0 }

// Command returns the command that takes the answer. Its message is a durable.Result, in the reply's format.
func (a *Answer) Command(name string) []byte {
	switch {
	case a.Refused != nil:
		return wire.Command(name, append(wire.AppendText([]byte{wire.MapOfOne}, "refused"), rows.Encode(a.Refused)...))
	case len(a.Reply) == 0:
		return wire.Command(name, []byte{codec.MajorMap})
	case keeper.HasFormat(a.Reply, sharding.FormatJSON):
		return wire.JSONCommand(name, wire.JSONCommand("value", a.Reply[1:])[1:])
	}
	return wire.Command(name, append(wire.AppendText([]byte{wire.MapOfOne}, "value"), a.Reply[1:]...))
}

// senderRow is the row that a receiver has for each entity that has sent to it.
type senderRow struct {
	Applied Position `cbor:"0,keyasint"`           // the highest position that was applied or refused
	Answers []Answer `cbor:"1,keyasint,omitempty"` // those with a reply or a refusal, until they are acknowledged
}

// maxShortReply is the size of a reply, such as a number or null, that is not worth the two writes of an ack.
const maxShortReply = 16

// needsAck reports whether the row has any answers other than a single short reply.
func (s *senderRow) needsAck() bool {
	if len(s.Answers) == 1 {
		return s.Answers[0].Refused != nil || len(s.Answers[0].Reply) > maxShortReply
	}
	return len(s.Answers) > 1
}

// storedAnswer returns the answer to a Send that is not above Applied.
func (s *senderRow) storedAnswer(dup Envelope) Answer {
	if i := slices.IndexFunc(s.Answers, func(a Answer) bool { return a.Position == dup.Position }); i >= 0 {
		return s.Answers[i]
	}
	return Answer{Position: dup.Position, Lost: dup.WantsReply}
}

// Inbound is a batch at its receiver, with the receiver's row for its sender.
type Inbound struct {
	Batch
	sender senderRow
}

func senderKey(from sharding.Incarnation) []byte {
	return append([]byte(keeper.SenderPrefix), from[:]...)
}

// ReadSender reads the row of the batch's sender. It precedes the following methods.
func (a *Inbound) ReadSender(stored keeper.Reader) error {
	value, err := stored.Row(senderKey(a.From))
	if value != nil {
		err = rows.Decoder.Unmarshal(value, &a.sender)
	}
	return err
}

// Applied returns the highest position of the sender that has been applied or refused.
func (a *Inbound) Applied() Position { return a.sender.Applied }

// StoredBytes estimates the size of the answers in the sender's row.
func (a *Inbound) StoredBytes() (size int) {
	for i := range a.sender.Answers {
		size += a.sender.Answers[i].size()
	}
	return size
}

// Receive applies the new Sends of the batch in order, and returns the encoded receipt and the sender's row. The caller
// must commit that row atomically with the changes of apply, before it replies. Its key is nil if nothing has changed.
//
// apply runs the Send with an index. If it returns an error, it must have changed nothing. full reports whether the
// journal record can take no further Send. If full is nil, the caller has made sure that the whole batch fits.
func (a *Inbound) Receive(apply func(i int, s Envelope) (Answer, error), full func() bool) ([]byte, sharding.Row) {
	var r Receipt
	from := &a.sender
	before, size := from.Applied, 0
	for i, s := range a.Sends {
		result, err := from.applyOnce(i, s, apply)
		if err != nil {
			r.Failure = wire.ErrorText(err)
			break
		}
		size += result.size()
		if size <= MaxBatchBytes || len(r.Answers) == 0 {
			r.Answers = append(r.Answers, result)
		}
		if full != nil && (size > MaxBatchBytes || from.Applied != before && full()) {
			break // the sender repeats the rest
		}
	}
	var row sharding.Row
	switch {
	case from.Applied != before:
		first := a.Sends[0].Position // it acknowledges the answers before it
		from.Answers = slices.DeleteFunc(from.Answers, func(old Answer) bool { return old.Position.Compare(first) < 0 })
		row = rows.Put(senderKey(a.From), from)
	case a.Acked != nil && len(from.Answers) > 0 && from.Applied.Compare(*a.Acked) <= 0: // no batch has overtaken it
		from.Answers = nil
		row = rows.Put(senderKey(a.From), from)
	}
	if from.needsAck() {
		r.Retained = new(from.Applied)
	}
	return Encode(r), row
}

// applyOnce answers a duplicate from the row. It applies or skips any other Send, and advances the row.
func (s *senderRow) applyOnce(i int, send Envelope, apply func(int, Envelope) (Answer, error)) (a Answer, err error) {
	switch {
	case send.Position.Compare(s.Applied) <= 0:
		return s.storedAnswer(send), nil
	case send.Skip:
		a.Refused = Skipped()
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

// ScrubSender removes the answers from a sender's row, for a purge. The position stays, so a duplicate is still not
// applied. A row that cannot be decoded is deleted.
func ScrubSender(r sharding.Row) (clean sharding.Row, changed bool) {
	var from senderRow
	if rows.Decoder.Unmarshal(r.Value, &from) != nil {
		return rows.Delete(r.Key), true
	}
	return rows.Put(r.Key, senderRow{Applied: from.Applied}), len(from.Answers) > 0
}
