// Package problem has the errors that travel between nodes and to users: a kind that programs branch on, and words for
// people. internal/api/httpapi gives each kind its status.
package problem

import (
	"errors"
	"strconv"
	"strings"
	"time"
)

// Kind names an error for machines. It is the last part of a problem's type, and stable.
type Kind string

// The kinds.
const (
	BadRequest       Kind = "bad-request"        // the request itself: path, query, header, body
	BadEntityID      Kind = "bad-entity-id"      // empty, or longer than 1 024 bytes
	BadMessage       Kind = "bad-message"        // JSON, and no message of the entity or routee
	Unauthorized     Kind = "unauthorized"       // no token, or an unknown one
	Forbidden        Kind = "forbidden"          // a known token that does not allow the route
	ForeignOrigin    Kind = "foreign-origin"     // Host or Origin is not this node's
	NotFound         Kind = "not-found"          // no such path
	UnknownType      Kind = "unknown-type"       // no node hosts the type
	UnknownNode      Kind = "unknown-node"       //
	UnknownShard     Kind = "unknown-shard"      // its number is out of range
	UnknownModule    Kind = "unknown-module"     // no node has a module of that digest
	UnknownRouter    Kind = "unknown-router"     // this node's file has no router of the name
	UnknownWork      Kind = "unknown-work"       // the entity has no work with the number
	NotDurable       Kind = "not-durable"        // the kind is not durable, or its owner runs an older release
	MethodNotAllowed Kind = "method-not-allowed" //
	Conflict         Kind = "conflict"           // the state of the cluster forbids it now
	LogReplaced      Kind = "log-replaced"       // the cursor belongs to another history of the log
	TooLarge         Kind = "too-large"          // body above http.max_body, or module above its limit
	Moved            Kind = "moved"              // not done: another node owns the shard
	Ask              Kind = "ask"                // not done: send this one request to the shard's next owner
	EntityError      Kind = "entity-error"       // the entity answered with an error
	RouteeError      Kind = "routee-error"       // the routee answered with an error
	NoRoutees        Kind = "no-routees"         // surely not done: no node is up that the router may take
	NoRoutee         Kind = "no-routee"          // surely not done: the node that was picked has none under the path
	Busy             Kind = "busy"               // surely not done: too much waits already
	Throttled        Kind = "throttled"          // surely not done: a worker calls too often
	RefusedStrategy  Kind = "refused-strategy"   // with findings
	Untrusted        Kind = "untrusted-strategy" // a node's file pins another digest, or asks for a signature
	RefusedCode      Kind = "refused-code"       // a node may not or cannot run the code of a service
	Unavailable      Kind = "unavailable"        // surely not done; try again
	Left             Kind = "left"               // this node has left the cluster: its map is old
	UnknownOutcome   Kind = "unknown-outcome"    // timed out; it may have been done
	NotYet           Kind = "not-yet"            // a later version can
	Internal         Kind = "internal"           // a fault of this node, in its log
)

func (k Kind) String() string { return string(k) }

// typePrefix makes a problem type of a kind. An URN, because there is nothing to fetch: docs/reference/http.md has the
// list.
const typePrefix = "urn:drover:problem:"

// Type is the problem's type, an URI.
func (k Kind) Type() string { return typePrefix + string(k) }

// Error is an error in the words that the user gets, wherever in the cluster it was met.
type Error struct {
	Kind   Kind
	Detail string // one sentence that names the thing; shown to the client, so nothing secret
	Hint   string // the next step to take; empty: that of the kind
	Code   string // of an EntityError: the entity's own name for it, which programs branch on; may be empty
	// Findings say why a module is refused.
	Findings []Finding
	// Known lists what there is, where the detail names what is not.
	Known []string
	// Overloaded marks an Unavailable whose cause is too much work, so that clients retry sparingly.
	Overloaded bool
	// Mailbox says what keeps an inspection from starting. It may be nil.
	Mailbox *Mailbox
	// RetryAfter is sent where set; Unavailable has 1 s without it.
	RetryAfter time.Duration
}

// Mailbox describes the work of an entity that goes before a request.
type Mailbox struct {
	Backlog     int     `json:"backlog"`     // messages that have not started
	TurnSeconds float64 `json:"turnSeconds"` // of the current turn so far; 0 if there is none
}

// Finding is one reason why a module is refused, or what is odd about one that
// is not, in the words of "drover strategy check".
type Finding struct {
	Rule     string `json:"rule"`
	Severity string `json:"severity"`
	Message  string `json:"message"`
	Fix      string `json:"fix"`
	Offset   *int   `json:"offset"`
}

// Error gives kind and detail.
func (p *Error) Error() string { return string(p.Kind) + ": " + p.Detail }

// Detail returns the text of an error. That of an *Error lacks the kind, and the hint for an operator.
func Detail(err error) string {
	if p, ok := errors.AsType[*Error](err); ok {
		return p.Detail
	}
	return err.Error()
}

// Quote formats a client's text for a detail: short, and without control characters.
func Quote(s string) string {
	const most = 80
	if len(s) > most {
		s = strings.ToValidUTF8(s[:most], "") + "…"
	}
	return strconv.Quote(s)
}
