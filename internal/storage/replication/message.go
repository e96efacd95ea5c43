package replication

import (
	"bytes"
	"fmt"
	"math"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/protocol"
)

// Kind is the type of a Message. Numbers are never reused.
type Kind uint8

// The owner sends the first three kinds, and a follower replies with the next five.
const (
	Append  Kind = 1 // Records follow Mark, and the log is committed up to Committed
	Offer   Kind = 2 // a snapshot for Task follows, and then the records after Mark
	Piece   Kind = 3 // Rows are the snapshot's piece Number; the last one has CompleteAt
	Ack     Kind = 4 // the owner's log is durable on the follower up to Mark; Number is that of the Append
	Filled  Kind = 5 // the joiner has written Number pieces; 0 accepts an Offer
	Busy    Kind = 6 // the joiner's node is at its limit of incoming snapshots
	Refused Kind = 7 // Why has the reason
	Ahead   Kind = 8 // the follower has changes that the owner lacks, and that may have been acknowledged

	// These need cluster version 5.
	Compare  Kind = 9  // the owner asks a joiner what it has; the owner's records begin after Mark
	Compared Kind = 10 // if Resume, the joiner can continue after Mark
	Sync     Kind = 11 // a replica asks its owner for an Append, to learn whether it is up to date
	Probe    Kind = 12 // an owner with a faulty disk asks whether a replica can take over
	Ready    Kind = 13 // the replica can take over
)

// ShuttingDown is the Received.Refuses of a node that is about to stop.
const ShuttingDown = "its node ends"

// String returns the kind's name.
func (k Kind) String() string {
	if k < Append || k > Ready {
		return fmt.Sprintf("kind %d", uint8(k))
	}
	return [...]string{"append", "offer", "piece", "ack", "filled", "busy", "refused", "ahead", "compare",
		"compared", "sync", "probe", "ready"}[k-1]
}

// Message travels between the owner of a shard and a follower. Kind defines the meaning of its fields. Try numbers the
// owner's attempts at joins, so that messages of an earlier attempt can be recognized.
type Message struct {
	Kind  Kind   `cbor:"0,keyasint"`
	Place Place  `cbor:"1,keyasint"`
	Term  Term   `cbor:"2,keyasint"`
	Try   uint64 `cbor:"3,keyasint,omitempty"`

	Mark      Mark     `cbor:"4,keyasint"`
	Records   []Record `cbor:"5,keyasint,omitempty"`
	Committed Position `cbor:"6,keyasint,omitempty"`

	Task       uint64   `cbor:"7,keyasint,omitempty"`
	Number     uint64   `cbor:"8,keyasint,omitempty"`
	Rows       []Row    `cbor:"9,keyasint,omitempty"`
	Sum        uint64   `cbor:"10,keyasint,omitempty"`
	CompleteAt Position `cbor:"11,keyasint,omitempty"`

	Why string `cbor:"12,keyasint,omitempty"`
	// Unconfirmed is true if the owner knows its log only from its disk, which may be an old image. Ahead echoes it.
	Unconfirmed bool `cbor:"13,keyasint,omitempty"`
	// Resume is set in an Offer if no snapshot follows: the joiner keeps its log up to Mark.
	Resume bool `cbor:"14,keyasint,omitempty"`
	// Intact is set in Compared if the joiner has a complete replica, or may get one from messages in flight.
	Intact bool `cbor:"15,keyasint,omitempty"`
	// Tail is set in an Append if a former replica may need the committed records.
	Tail bool `cbor:"16,keyasint,omitempty"`
	// Lost is set in Refused if the replica lacks committed records, or cannot read them. Number is then that of the
	// set in its map. It is set in an Offer if the shard's writes are blocked until the join ends.
	Lost bool `cbor:"17,keyasint,omitempty"`
	// Lags is set in an Offer if Mark precedes the first record of the term.
	Lags bool `cbor:"18,keyasint,omitempty"`
	// Traces are those of the Records of an Append. The machine does not look at them.
	Traces []RecordTrace `cbor:"19,keyasint,omitempty"`
}

// RecordTrace is an opaque trace context that a record is part of.
type RecordTrace struct {
	At    Position `cbor:"0,keyasint"`
	Trace string   `cbor:"1,keyasint"`
}

// checksum returns the Sum that a piece must have.
func (m *Message) checksum() uint64 { return sum(m.Try, m.Number, uint64(m.CompleteAt), m.Rows) }

// Entity IDs may contain any bytes, so strings are encoded as byte strings.
var (
	encMode = must(cbor.EncOptions{String: cbor.StringToByteString}.UserBufferEncMode())
	decMode = must(cbor.DecOptions{
		ByteStringToString: cbor.ByteStringToStringAllowed,
		IndefLength:        cbor.IndefLengthForbidden,
		TagsMd:             cbor.TagsForbidden,
		MaxArrayElements:   math.MaxInt32 >> 8, // more than the rows of any record
	}.DecMode())
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err) // options and types are constant, so any test would find this
	}
	return v
}

// encodable is a type that is sent or stored.
type encodable interface {
	Message | Record | Head | Roster
}

// Encode returns a version byte, followed by v in CBOR. The version is the one that introduced the format.
func Encode[T encodable](v *T) []byte {
	var rows []Row // they may be large, and should be copied only once
	switch v := any(v).(type) {
	case *Message:
		rows = v.Rows
	case *Record:
		rows = v.Rows
	}
	capacity := 2*overhead + int(Size(rows)) + overhead/4*len(rows)
	b := bytes.NewBuffer(append(make([]byte, 0, capacity), versionOf(v)))
	return must(b, encMode.MarshalToBuffer(v, b)).Bytes()
}

// versionOf keeps an older release from reading a roster with key separators. It would ignore them, and salvage the
// rows of a split shard by the wrong hash.
func versionOf[T encodable](v *T) uint8 {
	if r, is := any(v).(*Roster); is && len(r.KeySeparators) > 0 {
		return protocol.VersionOfRules
	}
	return protocol.VersionOfCopies
}

// Decode parses the output of Encode. The value shares no memory with b.
func Decode[T encodable](b []byte) (*T, error) {
	v := new(T)
	_, isRoster := any(v).(*Roster)
	if len(b) == 0 || b[0] != protocol.VersionOfCopies && (!isRoster || b[0] != protocol.VersionOfRules) {
		return nil, fmt.Errorf("decode %T: %w", v, protocol.ErrVersion)
	}
	if err := decMode.Unmarshal(b[1:], v); err != nil {
		return nil, fmt.Errorf("decode %T: %w", v, err)
	}
	return v, nil
}
