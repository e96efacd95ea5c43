package contract

import "encoding/json"

// CheckAnswer names the turn in which the code reads a state, and does nothing else. The turn fails if the code cannot
// read the state, and otherwise replies with Fields. Only code whose Description has Checks gets it.
const CheckAnswer = "$drover.check"

// ListCollections is the message of a check that asks for Fields.Collections.
const ListCollections = `"collections"`

// Fields compares a state with the type that the code has for it. The lists have names of fields at any depth. For a
// state of an older version, they describe the output of its upgrade.
type Fields struct {
	Unknown []string `json:"unknown"` // the state has them, and the type does not
	Missing []string `json:"missing"` // the type has them, and the state does not
	// Mistyped fields have another type than the code's default. Only a library that decodes no types reports them.
	Mistyped []string `json:"mistyped,omitempty"`
	// Keys are stored in objects that such a library takes for maps.
	Keys []string `json:"keys,omitempty"`
	// Collections are those that the code declares, if the message is ListCollections. It is nil if they are unknown.
	Collections []string `json:"collections,omitzero"`
	// Unreadable says why the code refuses the state, if its fields could be compared all the same.
	Unreadable string `json:"unreadable,omitempty"`
}

// CheckOf returns the request that checks a state.
func CheckOf(id string, version int, state []byte) *Entity {
	return &Entity{
		ID: id, Epoch: 1, Version: version, State: state, Background: true,
		Turns: []Turn{{Answer: CheckAnswer, Message: json.RawMessage("null")}},
	}
}
