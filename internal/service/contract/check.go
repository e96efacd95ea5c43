package contract

import "encoding/json"

// CheckAnswer names the turn in which the code reads a state, and does nothing else. The turn fails if the code cannot
// read the state, and otherwise replies with Fields. Only code whose Description has Checks gets it.
const CheckAnswer = "$drover.check"

// Fields compares a state with the type that the code has for it. The lists have names of fields at any depth, and are
// empty for a state of an older version.
type Fields struct {
	Unknown []string `json:"unknown"` // the state has them, and the type does not
	Missing []string `json:"missing"` // the type has them, and the state does not
	// Mistyped fields have another type than the code's default. Only a library that decodes no types reports them.
	Mistyped []string `json:"mistyped,omitempty"`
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
