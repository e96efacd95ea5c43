package durable

import "encoding/json"

// Change is the present value of a state or an entry that has changed. A feed calls an effect with a []Change:
//
//	durable.Outside[Order](durable.Effect[[]durable.Change, bool]{Name: "toSql"}, toSQL)
//
// A change may arrive twice, or after a later one. Apply it only if its Stamp is greater than the last one for the
// same ID, Collection and Key.
type Change struct {
	ID        string `json:"id"`
	EscapedID string `json:"escapedId,omitempty"` // percent-encoded; set only if the ID is not UTF-8
	Stamp     string `json:"stamp"`
	Deleted   bool   `json:"deleted,omitempty"`
	ETag      string `json:"etag,omitempty"`

	// Of a state.
	Version int             `json:"version,omitempty"`
	State   json.RawMessage `json:"state,omitempty"`
	Log     []ChangeEntry   `json:"log,omitempty"` // since the last delivery, if the feed has log = true
	Gap     uint64          `json:"gap,omitempty"` // the entries before Log that were trimmed or skipped

	// Of an entry of a collection.
	Collection string          `json:"collection,omitempty"`
	Key        string          `json:"key,omitempty"`
	Value      json.RawMessage `json:"value,omitempty"`
}

// ChangeEntry is an entry of a log in a Change.
type ChangeEntry struct {
	Position uint64          `json:"position"`
	Cursor   string          `json:"cursor"`
	Value    json.RawMessage `json:"value"`
}
