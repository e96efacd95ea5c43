package keeper

import "github.com/fxamacker/cbor/v2"

// Keys of the rows that tell whether an entity has a state. Package durable writes them.
const (
	StateKey = "s"
	MetaKey  = "m"
)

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
// markers of its format and its log, the history, and what recognises duplicates.
func OutlivesDeletion(key []byte) bool {
	switch string(key) {
	case MetaKey, HistoryKey, "v", "l":
		return true
	}
	return OnDemand(key)
}
