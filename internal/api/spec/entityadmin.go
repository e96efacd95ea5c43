package spec

import (
	"encoding/json"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// These routes are not below /entities, where an id with an unescaped slash would turn a message into an operation.

// InspectEntity is GET /cluster/entities/{type}/{id}.
var InspectEntity = declare[EntityRequest, EntityView](Route{
	Method: "GET", Pattern: "/cluster/entities/{type}/{id}", Access: Admin,
	Audit:    Unaudited,
	Summary:  "Show the state and pending work of a durable entity. The id is one escaped path segment",
	Problems: administering(),
})

// DeleteEntity is DELETE /cluster/entities/{type}/{id}.
var DeleteEntity = declare[DeleteRequest, EntityView](Route{
	Method: "DELETE", Pattern: "/cluster/entities/{type}/{id}", Access: Admin,
	Audit:    "entity.delete",
	Summary:  "Delete the state, collections, log, events and alarms of a durable entity, even if unreadable",
	Query:    []Param{{Name: "accept_data_loss", Doc: "1: the state is lost for good", Required: true, OneOf: onlyOne}},
	Problems: administering(),
})

// RetryWork is POST /cluster/entities/{type}/{id}/retry.
var RetryWork = declare[RetryRequest, EntityView](Route{
	Method: "POST", Pattern: "/cluster/entities/{type}/{id}/retry", Access: Admin,
	Audit:    "entity.retry",
	Summary:  "Retry the parked work of a durable entity now; the reply does not wait for the attempt",
	Query:    []Param{{Name: "work", Doc: "number of the work item; default: all", Want: workNumber}},
	Problems: administering(problem.UnknownWork),
})

// SkipWork is POST /cluster/entities/{type}/{id}/skip.
var SkipWork = declare[SkipRequest, SkipView](Route{
	Method: "POST", Pattern: "/cluster/entities/{type}/{id}/skip", Access: Admin,
	Audit:   "entity.skip",
	Summary: "Skip one work item; 202 if the receiver of a Send has not yet confirmed the skip",
	Query: []Param{
		{Name: "work", Doc: "the number of the work", Required: true, Want: workNumber},
		{Name: "force", Doc: "1 skips a Send without asking its receiver, which may have applied it", OneOf: zeroOrOne},
		{Name: "unanswered", Doc: "1 fails if the Send or effect has been answered meanwhile", OneOf: zeroOrOne},
	},
	Also:     []int{202},
	Problems: administering(problem.UnknownWork),
})

const workNumber = "the number that drover entity inspect shows"

func administering(more ...problem.Kind) []problem.Kind {
	return append(more, problem.BadEntityID, problem.UnknownType, problem.NotDurable, problem.EntityError,
		problem.Unavailable, problem.UnknownOutcome)
}

// EntityRequest names an entity.
type EntityRequest struct {
	Type sharding.TypeName `path:"type"`
	ID   string            `path:"id"`
}

// DeleteRequest deletes an entity.
type DeleteRequest struct {
	Type           sharding.TypeName `path:"type"`
	ID             string            `path:"id"`
	AcceptDataLoss bool              `query:"accept_data_loss"`
}

// RetryRequest ends the backoff of one work item of an entity, or of all if Work is 0.
type RetryRequest struct {
	Type sharding.TypeName `path:"type"`
	ID   string            `path:"id"`
	Work uint64            `query:"work"`
}

// SkipRequest abandons one work item of an entity.
type SkipRequest struct {
	Type       sharding.TypeName `path:"type"`
	ID         string            `path:"id"`
	Work       uint64            `query:"work"`
	Force      bool              `query:"force"`
	Unanswered bool              `query:"unanswered"`
}

// EntityName names an entity in a reply.
type EntityName struct {
	Type sharding.TypeName `json:"type"`
	ID   string            `json:"id"` // bytes that are not UTF-8 are replaced
	// EscapedID is the exact id, percent-encoded for use in a path.
	EscapedID string `json:"escapedId"`
}

// NameOf names an entity. It escapes more than a path needs, so that the id is one word in a shell, and never a flag.
func NameOf(t sharding.TypeName, id string) EntityName {
	escaped := strings.ReplaceAll(url.QueryEscape(id), "+", "%20")
	if strings.IndexAny(escaped, ".-~") == 0 {
		escaped = "%" + strings.ToUpper(strconv.FormatUint(uint64(escaped[0]), 16)) + escaped[1:]
	}
	return EntityName{Type: t, ID: id, EscapedID: escaped}
}

// plainID matches the ids that can be printed in a table and pasted into a shell as they are.
var plainID = regexp.MustCompile(`^[\pL\pN_/.:@+,][\pL\pN_/.:@+,=-]*$`)

// Shown returns the id if it is plain, and otherwise its escaped form.
func (n EntityName) Shown() string {
	if plainID.MatchString(n.ID) {
		return n.ID
	}
	return n.EscapedID
}

// EntityView describes a durable entity.
type EntityView struct {
	EntityName
	Kind   string `json:"kind"`
	Exists bool   `json:"exists"` // it has a state
	// State is absent if it is too large, unreadable or not representable in JSON. StateText then has its beginning.
	State       json.RawMessage  `json:"state,omitempty" schema:"any"`
	StateText   string           `json:"stateText,omitempty"`
	StateBytes  int              `json:"stateBytes"`
	Version     int              `json:"version,omitempty"` // of State
	Collections []CollectionView `json:"collections,omitempty"`
	Busy        string           `json:"busy,omitempty"` // an unfinished deletion or revert of its entries
	Senders     *SendersView     `json:"senders,omitempty"`
	ETag        string           `json:"etag,omitempty"`
	Release     string           `json:"release,omitempty"`    // that wrote the state, if that is known
	Written     string           `json:"written,omitempty"`    // if the type keeps a history
	Unreadable  string           `json:"unreadable,omitempty"` // why it refuses all commands
	Open        int              `json:"open"`                 // all work, including what Work leaves out
	Stuck       int              `json:"stuck"`
	Work        []WorkView       `json:"work"`
	LastError   string           `json:"lastError,omitempty"`
}

// SendersView is what an entity stores to recognise duplicate Sends: a row for each entity that has sent it one.
type SendersView struct {
	Count int  `json:"count"`
	Bytes int  `json:"bytes"`          // of their keys and values
	More  bool `json:"more,omitempty"` // counting has stopped at a limit
}

// WorkView is an alarm, a Send, an effect or an answer that is not finished. Times are RFC 3339, in UTC.
type WorkView struct {
	Number       uint64 `json:"number"`
	Kind         string `json:"kind" oneOf:"alarm,send,effect,answer"`
	Name         string `json:"name"`
	To           string `json:"to,omitempty"`
	EscapedTo    string `json:"escapedTo,omitempty"` // To with its id percent-encoded, if that is not UTF-8
	Message      string `json:"message,omitempty"`
	Status       string `json:"status" oneOf:"waiting,running,parked,skipping"`
	Due          string `json:"due,omitempty"`
	Tries        int    `json:"tries"` // failed attempts in a row
	FailingSince string `json:"failingSince,omitempty"`
	Error        string `json:"error,omitempty"`
}

// SkipView is the entity after a skip.
type SkipView struct {
	Done bool `json:"done"` // false: the receiver of the Send has yet to confirm the skip
	EntityView
}

// HTTPStatus implements StatusChooser.
func (v SkipView) HTTPStatus() int {
	if !v.Done {
		return 202
	}
	return 200
}
