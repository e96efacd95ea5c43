package keeper

import (
	"encoding/json"
	"time"
)

// An operator's request is an ordinary ask whose payload is FormatAdmin followed by a Request in JSON. So it is
// routed, fenced and committed like a command. The reply is sharding.FormatJSON followed by a Report, which describes
// the entity after the operation. Kinds that are not durable, and releases before cluster version 4, reply
// sharding.ErrBadMessage.

// Op is an operation on an entity.
type Op string

// The operations.
const (
	Inspect Op = "inspect" // changes nothing
	Stuck   Op = "stuck"   // like Inspect, but reports only stuck work, and no state
	Retry   Op = "retry"   // ends the backoff of one piece of work, or of all
	Skip    Op = "skip"    // gives up one piece of work
	Delete  Op = "delete"  // like Turn.Delete; it also works if the entity cannot be read
)

// Request is an operation and its arguments.
type Request struct {
	Op   Op     `json:"op"`
	Work uint64 `json:"work,omitempty"` // Work.Number; for Retry, 0 means all parked work
	// Force makes Skip refuse a Send without asking its receiver, which may have applied it already.
	Force bool `json:"force,omitempty"`
	// Unanswered makes Skip fail if the Send or effect has been answered, since the answer inherits its number.
	Unanswered bool `json:"unanswered,omitempty"`

	Progress Progress `json:"progress,omitzero"` // for Relay

	Alarms AlarmPolicy `json:"alarms,omitempty"`  // for ResetClock
	DryRun bool        `json:"dry_run,omitempty"` // likewise
}

// Payload encodes the request.
func (r Request) Payload() []byte {
	b, err := json.Marshal(r)
	if err != nil {
		panic("keeper: " + err.Error()) // it has only strings and numbers
	}
	return append([]byte{byte(FormatAdmin)}, b...)
}

// CodeNoWork is the code of the sharding.EntityError for a work number that the entity does not have.
const CodeNoWork = "no-such-work"

// Report describes an entity.
type Report struct {
	Kind   string `json:"kind"`
	Exists bool   `json:"exists"` // it has a state
	// State is absent if it is too large or JSON cannot represent it. StateText then has the beginning of the stored
	// value, in CBOR diagnostic notation.
	State      json.RawMessage `json:"state,omitempty"`
	StateText  string          `json:"state_text,omitempty"`
	StateBytes int             `json:"state_bytes"`
	Version    int             `json:"version,omitempty"` // of State
	ETag       string          `json:"etag,omitempty"`
	Release    string          `json:"release,omitempty"`    // that wrote the state, if that is known
	Written    int64           `json:"written,omitempty"`    // ms since 1970, if the type keeps a history
	Unreadable string          `json:"unreadable,omitempty"` // why it refuses all commands
	Open       int             `json:"open"`                 // alarms, Sends, effects and answers
	Stuck      int             `json:"stuck"`                // of those
	Work       []Work          `json:"work"`                 // at most MaxWork: parked work first, then by number
	LastError  string          `json:"last_error,omitempty"` // of the parked work that failed last

	Clock *ClockReset `json:"clock,omitempty"` // after ResetClock, if the time was ahead
}

// MaxWork is the most work that a Report lists.
const MaxWork = 1000

// Work is something that an entity has committed to and not finished.
type Work struct {
	Number  uint64 `json:"number"` // unique within the entity
	Kind    string `json:"kind"`   // alarm, send, effect or answer
	Name    string `json:"name"`   // of the command or effect
	To      string `json:"to,omitempty"`
	Message string `json:"message,omitempty"` // its beginning, in CBOR diagnostic notation
	// Status is waiting (for its time or its turn), running, parked (the last attempt failed), or skipping (the
	// receiver has yet to confirm the skip).
	Status string    `json:"status"`
	Due    time.Time `json:"due,omitzero"` // of an alarm, or of the next attempt
	Tries  int       `json:"tries,omitempty"`
	Since  time.Time `json:"failing_since,omitzero"`
	Error  string    `json:"error,omitempty"`
}
