package keeper

import (
	"bytes"
	"encoding/json"
	"time"

	"github.com/droverhq/drover/internal/datamodel/contract"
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

	Collections []CollectionSize `json:"collections,omitempty"`
	Busy        string           `json:"busy,omitempty"` // the unfinished deletion or revert of its entries

	Senders *Senders `json:"senders,omitempty"` // after Inspect, if it has received Sends
}

// Senders describes the rows by which an entity recognises duplicate Sends. There is one for each sender.
type Senders struct {
	Count int  `json:"count"`
	Bytes int  `json:"bytes"`          // of their keys and values
	More  bool `json:"more,omitempty"` // counting has stopped at a limit
}

// CollectionSize describes a collection that has entries.
type CollectionSize struct {
	Name  string `json:"name"  cbor:"0,keyasint"`
	Count int    `json:"count" cbor:"1,keyasint"`
	Bytes int64  `json:"bytes" cbor:"2,keyasint"` // of its keys and values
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

// ResetClock sets an entity's persisted time back to that of its node. Older releases reply sharding.ErrBadMessage.
const ResetClock Op = "reset-clock"

// AlarmPolicy says what ResetClock does to the alarms that are set for after the entity's time. An entity does not
// know whether they were computed from that time.
type AlarmPolicy string

// The policies.
const (
	ShiftAlarms AlarmPolicy = "shift" // they move back with the entity's time
	KeepAlarms  AlarmPolicy = "keep"  // they keep their dates
)

// ClockReset is the result of ResetClock for an entity whose time was ahead.
type ClockReset struct {
	From   time.Time    `json:"from"`
	To     time.Time    `json:"to"`
	Alarms []ResetAlarm `json:"alarms,omitempty"` // the earliest MaxWork, by From
}

// ResetAlarm is the time of an alarm before and after ResetClock.
type ResetAlarm struct {
	Name string    `json:"name"`
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

var resetClockPrefix = bytes.TrimSuffix(Request{Op: ResetClock}.Payload(), []byte("}"))

// ResetsClock reports whether a payload was encoded from a Request for ResetClock.
func ResetsClock(payload []byte) bool { return bytes.HasPrefix(payload, resetClockPrefix) }

// HeartbeatTimeout is how long an entity waits for an attempt that runs on a former owner, after the last heartbeat.
const HeartbeatTimeout = 20 * time.Second

// Detached, as the error of a sharding.Ended, says that an attempt at an effect goes on while its shard leaves the
// node. Its Progress follows in requests.
type Detached struct {
	Generation uint64 // Host.Generation of the shard that leaves
}

func (Detached) Error() string { return "the attempt continues on the shard's former owner" }

// Relay is the operation with which a former owner reports Progress. Its reply is Wanted, or another boolean.
const Relay Op = "relay"

// Wanted is the reply to Relay if the effect was still open.
const Wanted = "true"

// Progress is the state of a detached attempt. With only Generation set, it is a heartbeat: the attempt still runs.
type Progress struct {
	Generation uint64            `json:"run"`
	Value      []byte            `json:"value,omitempty"` // JSON, byte for byte
	Refused    *contract.Refusal `json:"refused,omitempty"`
	Error      string            `json:"error,omitempty"`
	NotRun     bool              `json:"not_run,omitempty"`     // Error is a contract.NotRunError
	RetryAfter int64             `json:"retry_after,omitempty"` // see contract.RetryError
}
