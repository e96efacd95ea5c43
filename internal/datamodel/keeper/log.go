package keeper

import (
	"errors"
	"fmt"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/sharding"
)

// A log is read with an ordinary ask, whose payload is FormatLog and a LogQuery, and whose reply is FormatLog and a
// LogPage. So a page is routed and fenced like any reply, and leaves only once all that it shows is committed.

// Limits of a page. It has at least one entry, whatever its size.
const (
	MaxPageEntries = 1000
	MaxPageBytes   = 1 << 20
)

// LogEnd is a position after all entries.
const LogEnd = 1<<64 - 1

// The codes of the sharding.EntityError for a query that cannot be answered.
const (
	CodeNoLog     = "no-log"      // the kind has events, and keeps no history
	CodeNoCommand = "unknown-key" // there is no idempotency record for LogQuery.Client
)

// LogQuery asks for the entries between two positions, both exclusive.
type LogQuery struct {
	After    uint64 `cbor:"0,keyasint,omitempty"`
	Before   uint64 `cbor:"1,keyasint,omitempty"` // 0: LogEnd
	Backward bool   `cbor:"2,keyasint,omitempty"` // the last entries of the range, instead of the first
	Limit    int    `cbor:"3,keyasint,omitempty"` // 0: MaxPageEntries
	Bytes    int    `cbor:"4,keyasint,omitempty"` // 0: MaxPageBytes
	// NoWait leaves out entries that are still being committed, so that the entity does not wait for them. The reply
	// does wait, so the next query finds them. It excludes Backward.
	NoWait bool `cbor:"5,keyasint,omitempty"`
	// Client and Seq, if set, replace After with the end of the log just before that command ran.
	Client sharding.Incarnation `cbor:"6,keyasint,omitzero"`
	Seq    uint64               `cbor:"7,keyasint,omitempty"`
	// Mark, if set, is what the reader has got for After. Older releases ignore it, and WithMarks.
	Mark      LogMark `cbor:"8,keyasint,omitempty"`
	WithMarks bool    `cbor:"9,keyasint,omitempty"` // asks for LogPage.Marks and LogPage.StartMark
}

// ByCommand reports whether the range begins at a command.
func (q LogQuery) ByCommand() bool { return !q.Client.IsZero() || q.Seq != 0 }

// LogPage has consecutive entries in ascending order.
type LogPage struct {
	Entries []contract.Entry `cbor:"0,keyasint,omitempty"`
	First   uint64           `cbor:"1,keyasint"`           // the oldest position that is kept; Last+1 if none is
	Last    uint64           `cbor:"2,keyasint"`           // the latest position that was used
	After   uint64           `cbor:"3,keyasint"`           // of the query, or of its command
	Marks   []LogMark        `cbor:"4,keyasint,omitempty"` // of Entries
	// StartMark is the mark of Start. It is set if the page is empty, or if entries after After were trimmed.
	StartMark LogMark `cbor:"5,keyasint,omitempty"`
	// Replaced says that LogQuery.Mark belongs to another history. The page is then empty.
	Replaced bool `cbor:"6,keyasint,omitempty"`
	// Edited is when an operator last changed the entity after its first entry, in ms since 1970, or 0.
	Edited int64 `cbor:"7,keyasint,omitempty"`
}

// Start returns the position after which the entries of a forward query begin.
func (p *LogPage) Start() uint64 { return min(max(p.After, p.First-1), p.Last) }

// MarkOf returns the mark of the entry with an index.
func (p *LogPage) MarkOf(i int) LogMark {
	if i < len(p.Marks) {
		return p.Marks[i]
	}
	return 0
}

// End returns the cursor from which a reader continues after the page.
func (p *LogPage) End() LogCursor {
	if n := len(p.Entries); n > 0 {
		return LogCursor{p.Entries[n-1].Position, p.MarkOf(n - 1)}
	}
	return LogCursor{p.Start(), p.StartMark}
}

// EncodeLog encodes a query or a page as a payload.
func EncodeLog[T LogQuery | LogPage](v T) []byte { return encode(FormatLog, v) }

// DecodeLog reverses EncodeLog.
func DecodeLog[T LogQuery | LogPage](payload []byte) (v T, err error) {
	if !HasFormat(payload, FormatLog) {
		return v, errors.New("the payload is no query or page of a log")
	}
	if err := cbor.Unmarshal(payload[1:], &v); err != nil {
		return v, fmt.Errorf("a query or page of a log cannot be read: %w", err)
	}
	return v, nil
}

// LogReader is a Keeper that can answer a LogQuery without loading its entity.
type LogReader interface {
	// ReadLog is called on a new Keeper, which is not used again. It reads only through host.Rows and host.Row, so the
	// entity may run meanwhile. It then fails if rows disappear between two reads. The reply must wait for the commit
	// of all that was read.
	ReadLog(host Host, now time.Time, payload []byte) (reply []byte, err error)
}
