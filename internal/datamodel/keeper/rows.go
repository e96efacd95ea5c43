package keeper

import (
	"bytes"
	"encoding/binary"

	"github.com/fxamacker/cbor/v2"
)

// The keys of an entity's rows, and their prefixes. Package durable writes them; see its rows.go.
const (
	StateKey = "s"
	MetaKey  = "m"

	// Pending work.
	AlarmPrefix = "a"
	OpenPrefix  = "o" // Sends and effects

	// AckPrefix begins the acknowledgements of answers that the entity has yet to send, from cluster version 11 on.
	AckPrefix = "q"

	// Rows that are read on demand.
	RecordPrefix = "k"     // idempotency records
	SenderPrefix = "\xffp" // what each sender has delivered

	// The history of states, which is written from cluster version 9 on.
	HistoryKey = "h"     // the index
	PastPrefix = "\xffh" // followed by a number: the value that the row under StateKey had

	// Collections, which are written from cluster version 10 on; see package collection.
	CatalogKey  = "c"
	EntryPrefix = "\xffc"
	UndoPrefix  = "\xffd"
)

// IsDelta reports whether a row is a delta of the state. Such rows follow that of the state, in the order of use.
func IsDelta(key []byte) bool { return len(key) == 2 && key[0] == 't' }

// Selectable reports whether Host.Select may be asked for a key.
func Selectable(key []byte) bool {
	return len(key) > 2 && (string(key[:2]) == EntryPrefix || string(key[:2]) == UndoPrefix)
}

// HasEvents reports whether the row under MetaKey counts events that the row under StateKey does not include, or
// that a log still shows. An entity has a state if it has that row or such events. A meta row that cannot be decoded
// counts as a state, so that an operator finds the entity.
func HasEvents(meta []byte) bool {
	var m struct {
		Event  uint64 `cbor:"2,keyasint"`
		Stated uint64 `cbor:"3,keyasint"`
		Over   uint64 `cbor:"4,keyasint"`
	}
	return meta != nil && (cbor.Unmarshal(meta, &m) != nil || m.Event != m.Stated || m.Over < m.Event)
}

// OutlivesDeletion reports whether a row of a durable entity may remain after its deletion or purge: the counters, the
// markers of its format and its log, the history, what recognises duplicates, acknowledgements, and entries that await
// their removal.
func OutlivesDeletion(key []byte) bool {
	switch string(key) {
	case MetaKey, CatalogKey, "v", "l", "r":
		return true
	}
	return OnDemand(key) || Selectable(key) || ListsHistory(key) || bytes.HasPrefix(key, []byte(AckPrefix))
}

// OnDemand reports whether Host.Row may be called with a key.
func OnDemand(key []byte) bool {
	return len(key) > 2 &&
		(string(key[:1]) == RecordPrefix || string(key[:2]) == SenderPrefix || string(key[:2]) == PastPrefix)
}

// IsHistory reports whether a row belongs to the history. If a record is too large, such rows may be committed before
// the others: the history then has a copy of the present state.
func IsHistory(key []byte) bool {
	return ListsHistory(key) || bytes.HasPrefix(key, []byte(PastPrefix))
}

// ListsHistory reports whether a row is the list of saved states, or from cluster version 11 on, a change of it.
func ListsHistory(key []byte) bool {
	return string(key) == HistoryKey || len(key) == 9 && key[0] == 'u'
}

// PositionIn returns the position in the key of an event or a log entry. ok is false for any other key.
func PositionIn(key []byte) (position uint64, ok bool) {
	if len(key) != 9 || !IsAside(key) || Selectable(key) {
		return 0, false
	}
	return binary.BigEndian.Uint64(key[1:]), true
}

// IsEvent reports whether the value of such a row is an event, as opposed to an entry that was appended.
func IsEvent(value []byte) bool {
	var h struct {
		Name string `cbor:"0,keyasint"`
	}
	return cbor.Unmarshal(value, &h) == nil && h.Name != ""
}

// LogBounds returns the last event that the stored state includes, and the last entry that was trimmed. Both are 0 if
// the row under MetaKey cannot be decoded.
func LogBounds(meta []byte) (stated, trimmed uint64) {
	var m struct {
		Stated uint64 `cbor:"3,keyasint"`
		Over   uint64 `cbor:"4,keyasint"`
	}
	if cbor.Unmarshal(meta, &m) != nil {
		return 0, 0
	}
	return m.Stated, m.Over
}
