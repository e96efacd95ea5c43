// Package rows defines how a durable entity is stored. It imports no other part of durable.
//
// An entity is a sorted set of key-value rows. Each input adds its writes to an [Output], which the host commits
// atomically as one journal record before any reply or message leaves. Every guarantee of the other packages rests on
// that: rows in the same Output survive a crash together or not at all.
package rows

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/internal/encoding/delta"
	"github.com/droverhq/drover/sharding"
)

// The first byte of a key says what a row is. Values are CBOR with integer keys, so
// that fields can be added; only the state itself is as its type says.
//
//	a name             an alarm
//	c                  the catalog of its collections; see package collection
//	h                  the list of saved states; see package history
//	k client, seq (8)  an idempotency record; read on demand
//	l                  log2 of a bound on the size of log entries; older releases refuse an entity with this row
//	m                  meta
//	o number (8)       a Send or an effect that is not finished
//	q number (8)       answers to acknowledge to a receiver; older releases refuse an entity with this row
//	r                  1 once a reply was stored as a delta; older releases refuse an entity with this row
//	s                  the version of the state's type (uvarint), then the state
//	t number (1)       a delta of the state; older releases refuse an entity with this row
//	u number (8)       a change of the list of saved states; older releases refuse an entity with this row
//	v                  BatchFormat or ServiceFormat; older releases refuse an entity with this row
//	0xff number (8)    an event or an entry of the log; those after the stored state are loaded with it
//	0xff c, 0xff d     the entries of its collections, and their undo log; read on demand
//	0xff h number (8)  a saved state, as the row s had it; read on demand
//	0xff p sender      what a sender has delivered; read on demand
//
// The rows v and 0xff p are written only once cluster version 4 is active, l once version 8 is, h once version 9
// is, c, r and t once version 10 is, and q and u once version 11 is.
const (
	KeyAlarm         = 'a'
	KeyCatalog       = 'c'
	KeyHistory       = 'h'
	KeyIdempotency   = 'k'
	KeyLog           = 'l'
	KeyMeta          = 'm'
	KeyOutbox        = 'o'
	KeyAck           = 'q'
	KeyReplyChains   = 'r'
	KeyState         = 's'
	KeyDelta         = 't'
	KeyHistoryChange = 'u'
	KeyFormat        = 'v'
	KeyEvent         = sharding.Aside // the prefix of rows that are read on demand

	BatchFormat   = 1
	ServiceFormat = 2 // like BatchFormat, but the state and the messages are a service's
)

// Decoder reads Drover's own rows and messages. Entity ids in them may be any bytes.
var Decoder = func() cbor.DecMode {
	m, err := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode()
	if err != nil {
		panic(err) // constant options
	}
	return m
}()

// NumberedKey returns a key that sorts by its number among those with the same first byte.
func NumberedKey(what byte, number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{what}, number)
}

// KeyNumber is the inverse of NumberedKey.
func KeyNumber(key []byte) (uint64, error) {
	if len(key) != 9 {
		return 0, fmt.Errorf("the key %x has no number", key)
	}
	return binary.BigEndian.Uint64(key[1:]), nil
}

// Put returns the row that stores a value; see Encode.
func Put(key []byte, v any) sharding.Row { return sharding.Row{Key: key, Value: Encode(v)} }

// Encode returns the CBOR of one of Drover's own types, which can always be encoded.
func Encode(v any) []byte {
	b, err := cbor.Marshal(v)
	if err != nil {
		panic("durable: " + err.Error()) // our own types
	}
	return b
}

// Delete returns the row that deletes a key.
func Delete(key []byte) sharding.Row { return sharding.Row{Key: key} }

// Versioned prefixes an encoded value with the version of its type.
func Versioned(version int, b []byte) []byte {
	var head [binary.MaxVarintLen64]byte
	return bytes.Join([][]byte{binary.AppendUvarint(head[:0], uint64(version)), b}, nil) // it does not zero the result
}

// ParseVersioned is the inverse of Versioned.
func ParseVersioned(b []byte) (version int, rest []byte, err error) {
	v, used := binary.Uvarint(b)
	if bytes.HasPrefix(b, []byte(BrokenChain)) {
		return 0, nil, errors.New("its deltas are damaged: put or revert its state")
	}
	if used <= 0 || v > maxVersion {
		return 0, nil, fmt.Errorf("it has no version")
	}
	return int(v), b[used:], nil
}

const maxVersion = 1 << 30

// BrokenChain precedes the row of a state whose deltas do not fit. It is no valid version, so nothing reads it.
const BrokenChain = "\xff\xff\xff\xff\x7f"

// Output collects the outcome of one input, which may run several commands. Its rows form one journal record.
type Output struct {
	sharding.Outcome
	Bytes        int // of the rows, except the state
	StateIndex   int // index of the state's row plus one; 0: there is none
	HistoryBytes int // bytes of the states that it adds to the history

	HistoryLoss string // a warning, if it removes saved states before they expire or cannot save one

	Entries []keeper.EntryChange // the changes of collections, for indexes and feeds
	// Release has run the turns that have written the state or entries, if ByRelease is set.
	Release            string
	ByRelease, hasTurn bool
}

// TargetBytes is the size at which a journal record takes no further command or cleanup. One command may exceed it.
const TargetBytes = 1 << 20

// NoteTurn records that a turn of a release writes the state or entries.
func (o *Output) NoteTurn(release string) {
	o.ByRelease = !o.hasTurn || o.ByRelease && o.Release == release
	o.Release, o.hasTurn = release, true
}

// Write adds a row. Only the last value of the state is written.
func (o *Output) Write(r sharding.Row) {
	switch {
	case r.Key[0] != KeyState:
		o.Bytes += len(r.Key) + len(r.Value)
	case o.StateIndex > 0:
		o.Rows[o.StateIndex-1] = r
		return
	default:
		o.StateIndex = len(o.Rows) + 1
	}
	if o.Rows == nil {
		o.Rows = make([]sharding.Row, 0, 3) // the state, an idempotency record and meta
	}
	o.Rows = append(o.Rows, r)
}

// Meta holds an entity's clock and counters. It is written with every journal record, and outlives a deletion, so that
// no number is used twice. Times are in ns since 1970. Swept <= Trimmed <= Snapshot <= LastEvent.
type Meta struct {
	Now      int64  `cbor:"0,keyasint,omitempty"` // time of the latest journal record; only an operator sets it back
	LastWork uint64 `cbor:"1,keyasint,omitempty"` // number of the latest Send, effect or alarm
	// Numbers of events, which have no gaps.
	LastEvent uint64 `cbor:"2,keyasint,omitempty"` // the latest
	Snapshot  uint64 `cbor:"3,keyasint,omitempty"` // the latest that the stored state includes
	Trimmed   uint64 `cbor:"4,keyasint,omitempty"` // the latest that neither the state nor the log needs
	Swept     uint64 `cbor:"5,keyasint,omitempty"` // the latest whose row has been deleted
	Created   int64  `cbor:"6,keyasint,omitempty"` // time of the first journal record
	// Releases before cluster version 4 drop the following fields.
	Epoch       sharding.Epoch `cbor:"7,keyasint,omitempty"`  // the highest shard epoch in a Send's position
	DeletedWork uint64         `cbor:"8,keyasint,omitempty"`  // LastWork at deletion; answers up to it are dropped
	NextExpiry  int64          `cbor:"9,keyasint,omitempty"`  // when expired idempotency records are next removed
	LastKeyed   int64          `cbor:"10,keyasint,omitempty"` // when the latest idempotency record was written
	// StrictMerge is 1 once a state without unknown fields was written. It enables all rules of evolve.Merge.
	StrictMerge uint64 `cbor:"11,keyasint,omitempty"`
}

// Row writes what Put would, without reflection, since every record has this row.
func (m *Meta) Row() sharding.Row {
	if min(m.Now, m.Created, m.NextExpiry, m.LastKeyed) < 0 {
		return Put([]byte{KeyMeta}, m)
	}
	b := append(make([]byte, 0, 64), codec.MajorMap)
	for key, n := range [...]uint64{
		uint64(m.Now), m.LastWork, m.LastEvent, m.Snapshot, m.Trimmed, m.Swept, uint64(m.Created),
		uint64(m.Epoch), m.DeletedWork, uint64(m.NextExpiry), uint64(m.LastKeyed), m.StrictMerge,
	} {
		if n != 0 {
			b = AppendField(b, byte(key), n)
		}
	}
	return sharding.Row{Key: []byte{KeyMeta}, Value: b}
}

// AppendField adds a number to an encoded map of fewer than 23 entries, unless it is 0.
func AppendField(b []byte, key byte, n uint64) []byte {
	if n == 0 {
		return b
	}
	b[0]++ // the head counts the entries
	return codec.AppendHead(append(b, key), codec.MajorUint, n)
}

// NextWork allocates the number of a new Send, effect or alarm.
func (m *Meta) NextWork() uint64 {
	m.LastWork++
	return m.LastWork
}

// Limits of a chain of deltas.
const (
	MinDeltaBytes = 1 << 10 // a smaller state or reply is always stored whole
	MaxDeltas     = 255
)

// DeltaChain counts the deltas that follow a value.
type DeltaChain struct{ Rows, Bytes int }

// Extend returns the next delta and counts it. It returns nil if the chain would exceed a limit, or if the values have
// too little in common.
func (c *DeltaChain) Extend(from, to []byte, limit DeltaChain) []byte {
	if min(len(from), len(to)) < MinDeltaBytes || c.Rows >= limit.Rows {
		return nil
	}
	// What a value loses stays in the chain, so it counts too.
	lost := max(len(from)-len(to), 0)
	d := delta.Diff(from, to, min(len(to)/4, limit.Bytes-c.Bytes-lost))
	if d != nil {
		c.Rows, c.Bytes = c.Rows+1, c.Bytes+len(d)+lost
	}
	return d
}

// Nanos converts a time to ns since 1970. Earlier times become 0, and those after the year 2262 the maximum.
func Nanos(t time.Time) int64 {
	return int64(max(t.Sub(time.Unix(0, 0)), 0))
}

// AddTime adds a duration to a time, without overflow.
func AddTime(t int64, d time.Duration) int64 { return t + min(int64(d), math.MaxInt64-max(t, 0)) }

// CeilSecond rounds a time up to a second, so that one timer serves many entities.
func CeilSecond(t int64) int64 {
	return AddTime(t, time.Second-1) / int64(time.Second) * int64(time.Second)
}

// Millis converts ns to ms.
func Millis(ns int64) int64 { return ns / int64(time.Millisecond) }

// TimeOf is the inverse of Nanos, but returns the zero time for 0.
func TimeOf(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns).UTC()
}
