// Package contract is the protocol between a node and the code of a service, over HTTP or in a module.
// docs/services/protocol.md specifies it.
//
// A turn makes a new state, a reply and follow-up work out of a state and a command. The service keeps nothing, so a
// turn may run twice or in vain: only the outcome that the shard's owner commits counts.
//
// The json tags are the wire format, for the side of the service. The node uses AppendTurns and DecodeResults, which
// pass states and messages on as text and refuse unknown keys. The package also compiles for wasip1.
package contract

import (
	"context"
	"encoding/json"
	"time"
)

// Version is the value of "v" in every request.
const Version = 1

// The values of "op".
const (
	OpTurns    = "turns"
	OpDescribe = "describe"
	OpEffect   = "effect"
)

// The values of entity in node.toml.
const (
	KindHTTP = "http"
	KindWasm = "wasm"
)

// IsKind reports whether the entity of a type is a service.
func IsKind(entity string) bool { return entity == KindHTTP || entity == KindWasm }

// Limits of the protocol.
const (
	MaxState       = 1 << 20   // bytes of a state
	MaxBody        = 8 << 20   // bytes of a request or an answer
	MaxName        = 200       // bytes of the name of a command, an alarm or an effect
	MaxContext     = 16 << 10  // bytes of the context of a Send or an effect
	MaxAttempts    = 1_000_000 // that an effect may be limited to
	MaxTimeout     = 3_600_000 // ms of an attempt
	MaxRetryDelay  = 3_600_000 // ms between two attempts
	MaxAlarms      = 1000      // of an entity
	MaxAlarmBytes  = 4 << 20   // of all their names and messages
	MaxVersion     = 1 << 30   // of a state
	MaxEntityTurns = 64        // turns of one entity in a call
	MaxCallTurns   = 256       // turns in a call
	CallBytes      = 1 << 20   // no further entity or turn is added to a call of this size
)

// Request is any request. The fields after Type depend on Op.
type Request struct {
	V        int             `json:"v"`
	Op       string          `json:"op"`
	Type     string          `json:"type"`
	Entities []*Entity       `json:"entities,omitempty"`
	ID       string          `json:"id,omitempty"`
	Name     string          `json:"name,omitempty"`
	Message  json.RawMessage `json:"message,omitempty"`
	Key      string          `json:"key,omitempty"`
	Timeout  int64           `json:"timeout,omitempty"` // ms after which the handler of an effect is cancelled
	Attempt  int             `json:"attempt,omitempty"` // from 1
	Log      []Entry         `json:"log,omitempty"`     // that the effect has asked for
	Checks   bool            `json:"checks,omitempty"`  // the node accepts Description.Checks
	Trace
}

// Trace has the W3C trace context of a turn or an effect. It is empty outside of a trace.
type Trace struct {
	Traceparent string `json:"traceparent,omitempty"`
	Tracestate  string `json:"tracestate,omitempty"`
}

// Entity is a state and the turns to run on it, in order.
type Entity struct {
	ID      string          `json:"id"`
	Epoch   uint64          `json:"epoch"`
	Version int             `json:"version,omitempty"` // of the state; 0: the entity is new
	State   json.RawMessage `json:"state,omitempty"`
	Next    uint64          `json:"next,omitempty"` // position in the log
	Turns   []Turn          `json:"turns"`
	// Collections has those with entries, by name.
	Collections map[string]*Collection `json:"collections,omitempty"`
	// Background is set if no caller waits for the turns. It is not sent.
	Background bool `json:"-"`
	// StartBy is the time after which no call is made or repeated for the turns, unless it is zero. It is not sent.
	StartBy time.Time `json:"-"`
	// Unproven is set if the turns were admitted because other turns are quick. It is not sent.
	Unproven bool `json:"-"`
	// CallTurns, unless it is 0, is the most turns that should share a call with these. It is not sent.
	CallTurns int `json:"-"`
	// Gather is how long a free call should wait for more turns. It is not sent.
	Gather time.Duration `json:"-"`
}

// Turn is a command, an alarm or an answer. Exactly one of the three names is set.
type Turn struct {
	Command string          `json:"command,omitempty"`
	Alarm   string          `json:"alarm,omitempty"`
	Answer  string          `json:"answer,omitempty"`
	Message json.RawMessage `json:"message"`
	Now     int64           `json:"now"` // ms since 1970
	Key     string          `json:"key,omitempty"`
	Nonce   string          `json:"nonce,omitempty"`   // stands for a missing Key in the ID of the turn
	Context json.RawMessage `json:"context,omitempty"` // of the Send or effect that is answered
	Trace
}

// Name returns the name of the command, the alarm or the answer.
func (t *Turn) Name() string { return t.Command + t.Alarm + t.Answer }

// Results is the answer to OpTurns. It matches Request.Entities by position.
type Results struct {
	Entities []*Result `json:"entities"`
}

// Result has the outcomes of an entity's first turns, at least one, and the state after the last of them.
type Result struct {
	Version int             `json:"version,omitempty"`
	State   json.RawMessage `json:"state,omitempty"` // nil: unchanged
	Turns   []Outcome       `json:"turns"`
	// Need asks for entries that the request lacks. A result with it has no turns and no state.
	Need []Need `json:"need,omitempty"`
	// Release has run the turns; "" if that is unknown. See ReleaseHeader.
	Release string `json:"-"`
	// Took is the duration of the call without the wait for a free one; 0 if unknown.
	Took time.Duration `json:"-"`
}

// Outcome is how a turn has ended. Exactly one of Reply, Refused, Bad and Failed is set. The fields after Keep need
// Reply, or Refused with Keep.
type Outcome struct {
	Reply   json.RawMessage `json:"reply,omitempty"`
	Refused *Refusal        `json:"refused,omitempty"`
	Bad     *string         `json:"bad,omitempty"`
	Failed  *string         `json:"failed,omitempty"`
	Keep    bool            `json:"keep,omitempty"`

	Alarms  map[string]*Alarm `json:"alarms,omitempty"` // nil cancels one
	Sends   []Send            `json:"sends,omitempty"`
	Tells   []Send            `json:"tells,omitempty"`
	Effects []Effect          `json:"effects,omitempty"`
	Cancel  []string          `json:"cancel,omitempty"` // IDs of the effects of earlier turns
	Delete  bool              `json:"delete,omitempty"` // only in the last outcome of a Result
	Append  []json.RawMessage `json:"append,omitempty"` // entries of the log
	Trim    uint64            `json:"trim,omitempty"`   // removes the entries up to and including this position
	Writes  []Write           `json:"writes,omitempty"` // in the order of Write.Compare
}

// Commits reports whether the turn's changes are kept.
func (o *Outcome) Commits() bool { return o.Reply != nil || o.Refused != nil && o.Keep }

// HasWork reports whether the turn asks for something to be stored besides the state.
func (o *Outcome) HasWork() bool {
	return o.Delete || o.Trim > 0 ||
		len(o.Writes)+len(o.Alarms)+len(o.Sends)+len(o.Effects)+len(o.Cancel)+len(o.Append) > 0
}

// Failure returns the result of an entity whose first turn has failed.
func Failure(text string) *Result { return &Result{Turns: []Outcome{{Failed: &text}}} }

// Refusal is a final, negative reply.
type Refusal struct {
	Code string `json:"code"`
	Text string `json:"text"`
}

// CodeBadResult is the refusal that stands for the result of an effect that has succeeded, if that result cannot be
// stored. An error would make the effect run again.
const CodeBadResult = "bad-result"

// BadResult returns such a refusal.
func BadResult(cause error) *Refusal {
	return &Refusal{CodeBadResult, "the effect has succeeded, but its result cannot be stored: " + cause.Error()}
}

// Alarm comes back to the entity under its name.
type Alarm struct {
	At      int64           `json:"at"` // ms since 1970
	Message json.RawMessage `json:"message"`
}

// Send is a command to another entity. A tell has no Then.
type Send struct {
	Type    string          `json:"type"`
	ID      string          `json:"id"`
	Command string          `json:"command"`
	Message json.RawMessage `json:"message"`
	Then    string          `json:"then,omitempty"`
	Context json.RawMessage `json:"context,omitempty"`
}

// Effect is outside work, which the node requests with OpEffect once the turn is committed.
type Effect struct {
	Name     string          `json:"name"`
	Message  json.RawMessage `json:"message"`
	Then     string          `json:"then,omitempty"`
	Context  json.RawMessage `json:"context,omitempty"`
	ID       string          `json:"id,omitempty"`
	Timeout  int64           `json:"timeout,omitempty"` // ms for each attempt
	Attempts int             `json:"attempts,omitempty"`
	Log      *LogRange       `json:"log,omitempty"`
	// RetryDelay is the backoff after the first failure, in ms.
	RetryDelay int64 `json:"retryDelay,omitempty"`
}

// Answer is the answer to OpEffect, and the message of a turn that takes an answer. Exactly one field is set.
type Answer struct {
	Value   json.RawMessage `json:"value,omitempty"`
	Refused *Refusal        `json:"refused,omitempty"`
}

// Description is the answer to OpDescribe.
type Description struct {
	V       int      `json:"v"`
	Name    string   `json:"name"`
	Release string   `json:"release"` // free text
	Version int      `json:"version"` // of the state
	Reads   []string `json:"reads"`   // the commands that change nothing
	// Checks says that the code knows CheckAnswer. It is sent only on request, since older nodes reject unknown keys.
	Checks bool `json:"checks,omitempty"`
}

// Code is one release of a service: a URL or a module. It is safe for concurrent use.
type Code interface {
	// Call sends one request and returns the answer, which the caller may keep. The error is a *Fault if this request
	// has caused it. Any other error means that the code is unavailable.
	Call(ctx context.Context, request []byte) ([]byte, error)
}

// Fault is a failure that the same request would cause again: a module has trapped or run out of fuel or memory, or the
// answer is too large. A request with fewer turns may succeed.
type Fault struct{ Text string }

func (f *Fault) Error() string { return f.Text }

// SlowError says that a turn has timed out on its own, while the service still answers.
type SlowError struct{ error }

// Slow returns a SlowError with the text of err.
func Slow(err error) error { return SlowError{err} }

func (e SlowError) Unwrap() error { return e.error }

// Service is the code of a type, as its entities call it. It is safe for concurrent use.
type Service interface {
	// Turns runs the first turns of an entity, at least one. It does not change e. An error means that the service is
	// unavailable, and says why; a turn that the code cannot handle has the outcome Failed.
	Turns(ctx context.Context, e *Entity) (*Result, error)
	// Effect makes one attempt at an effect. After an error it is tried again under the same key. It applies
	// the timeout itself, because the wait for other effects does not count.
	Effect(ctx context.Context, id, name string, message json.RawMessage, key string) (Answer, error)
	// Describe returns the description of the active code. It calls the code only if there is none yet.
	Describe(ctx context.Context) (*Description, error)
}
