package durable

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// Sends are applied exactly once and in order, for each pair of sender and receiver.
//
//  1. The sender stores each Send with the changes of its turn. Positions increase from Send to Send.
//  2. It keeps one batch in flight per receiver. The batch holds its first unanswered Sends to that receiver.
//  3. The receiver has one row per sender, with the highest position that it has applied. It applies the Sends above
//     that position in order, stops at the first that fails, and writes the row in the same record as their changes.
//  4. The receipt has the answers, also to duplicates. The sender commits them before its next batch leaves.
//  5. So the first position of a batch acknowledges all earlier answers, and the receiver stores only the later ones.
//
// The receiver's row never expires and survives Delete, because a duplicate may arrive at any time.
//
// Until cluster version 4 is active, a Send is an ask with an idempotency key, one at a time per receiver. Sends that
// were created then finish that way, because the receiver may already have a record of them.

// Limits of a batch. A batch and a receipt always have room for one Send.
const (
	batchSends = 64
	batchBytes = 1 << 20
	maxSend    = keeper.MaxPayload - 256 // bytes of a Send's message or reply
)

// position orders the Sends of one sender. The number alone would repeat after the sender's shard has been recovered
// from an older replica, which raises the epoch, or restored from a backup, which happens later.
type position struct {
	_      struct{} `cbor:",toarray"`
	Epoch  sharding.Epoch
	At     int64
	Number uint64
}

func (p position) compare(o position) int {
	return cmp.Or(cmp.Compare(p.Epoch, o.Epoch), cmp.Compare(p.At, o.At), cmp.Compare(p.Number, o.Number))
}

type batch struct {
	From  sharding.Incarnation `cbor:"0,keyasint"`
	Sends []envelope           `cbor:"1,keyasint"`
}

type envelope struct {
	Position position `cbor:"0,keyasint"`
	Payload  []byte   `cbor:"1,keyasint,omitempty"`
	Salt     uint64   `cbor:"2,keyasint,omitempty"`
	Wanted   bool     `cbor:"3,keyasint,omitempty"` // the sender needs the reply
	Skip     bool     `cbor:"4,keyasint,omitempty"` // refuse it, unless it has been applied
	Trace    string   `cbor:"5,keyasint,omitempty"` // from cluster version 7 on; see trace.go
}

// receipt answers the first Sends of a batch.
type receipt struct {
	Answers []answer `cbor:"0,keyasint,omitempty"`
	Failure string   `cbor:"1,keyasint,omitempty"` // of the Send after those
}

// answer is how a Send or an effect ended.
type answer struct {
	Position position      `cbor:"0,keyasint"`
	Reply    []byte        `cbor:"1,keyasint,omitempty"`
	Refused  *refusalError `cbor:"2,keyasint,omitempty"`
	// Lost is set if the receiver has passed the Send but no longer has its answer. That takes a purge of the
	// receiver, or a sender whose state has gone back in time.
	Lost bool `cbor:"3,keyasint,omitempty"`
}

func (a *answer) size() int {
	if a.Refused != nil {
		return 64 + len(a.Refused.Code) + len(a.Refused.Text)
	}
	return 64 + len(a.Reply)
}

// The codes of the refusals that Drover makes for a Send or an effect.
const (
	codeBadMessage = "bad-message"
	codeFailed     = "failed"
	codeSkipped    = "skipped"
)

func skipped() *refusalError {
	return &refusalError{Code: codeSkipped, Text: "an operator has skipped it"}
}

// framed encodes a batch or a receipt as a payload.
func framed(v any) []byte { return append([]byte{byte(keeper.FormatBatch)}, encodeOwn(v)...) }

func unframe(payload []byte, v any) error {
	if !keeper.HasFormat(payload, keeper.FormatBatch) {
		return fmt.Errorf("want the format %d", keeper.FormatBatch)
	}
	return rowDecoding.Unmarshal(payload[1:], v)
}

// keyOfWork returns the key of a Send, an effect or an alarm. The salt keeps keys unique when a restore makes numbers
// repeat. Work from before cluster version 4 has none, so that every release computes the same key for it.
func keyOfWork(entity sharding.Incarnation, salt, number uint64) string {
	return keyText(salted(entity, salt), number)
}

func salted(entity sharding.Incarnation, salt uint64) sharding.Incarnation {
	if salt == 0 {
		return entity
	}
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(entity[:], salt))
	return sharding.Incarnation(sum[:16])
}

// salt returns the salt for new work.
func (e *entity) salt(out *output) uint64 {
	if !e.usesBatches() {
		return 0
	}
	e.markBatches(out)
	return max(e.host.Generation(), 1)
}
