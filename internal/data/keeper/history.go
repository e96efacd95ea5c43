package keeper

import "bytes"

// Keys of an entity's history of states. They are written from cluster version 9 on.
const (
	HistoryKey = "h"     // the index
	PastPrefix = "\xffh" // followed by a number: the value that the row under StateKey had
)

// IsHistory reports whether a row belongs to the history. If a record is too large, such rows may be committed before
// the others: the history then has a copy of the present state.
func IsHistory(key []byte) bool {
	return string(key) == HistoryKey || bytes.HasPrefix(key, []byte(PastPrefix))
}

// What an operator writes has one of these in the place of a release.
const (
	ByPut    = "drover:put"
	ByImport = "drover:import"
	ByRevert = "drover:revert"
	ByDelete = "drover:delete"
)

// PastState is a state in a DataReply. Times are in ms since 1970, and 0 if they are unknown.
type PastState struct {
	Number   uint64 `cbor:"0,keyasint,omitempty"` // 0: the present state
	Release  string `cbor:"1,keyasint,omitempty"`
	Written  int64  `cbor:"2,keyasint,omitempty"`
	Replaced int64  `cbor:"3,keyasint,omitempty"`
	ETag     string `cbor:"4,keyasint,omitempty"` // "": the entity had no state
	Version  int    `cbor:"5,keyasint,omitempty"`
	State    []byte `cbor:"6,keyasint,omitempty"` // JSON
	Omitted  string `cbor:"7,keyasint,omitempty"` // why State is missing
}
