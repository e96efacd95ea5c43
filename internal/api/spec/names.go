package spec

import (
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Names is GET /shards/{type}.
var Names = declare[NamesQuery, NamesView](Route{
	Method: "GET", Pattern: "/shards/{type}", Access: AnyToken,
	Summary: "List a page of the shards of a named type, sorted by name",
	Query: []Param{
		{Name: "name", Doc: "list only this name"},
		{Name: "prefix", Doc: "list only the names that begin with this"},
		{Name: "search", Doc: "list only the names that contain this, in any case"},
		{Name: "state", Doc: "list only the names in this state", OneOf: NameStates},
		{Name: "owner", Doc: "list only the shards of the workers with this name"},
		{Name: "after", Doc: "the field next of the previous page"},
		{Name: "limit", Doc: "1 to 10000; default 1000", Default: "1000", Max: MaxNamesPage},
		{Name: "data", Doc: "0 leaves out the data", Default: "1", OneOf: zeroOrOne},
	},
	Problems: []problem.Kind{problem.UnknownType, problem.Conflict, problem.Unavailable, problem.NotYet},
})

// EditNames is PATCH /shards/{type}.
var EditNames = declare[EditRequest, EditView](Route{
	Method: "PATCH", Pattern: "/shards/{type}", Access: Client,
	Audit:   "shard.edit",
	Summary: "Put, delete, pause and resume the shards of a named type, all or none",
	Body: &Body{
		Doc:  "the edit; a put keeps the fields that it omits, and null clears one",
		Name: "an edit", Max: 8 * protocol.MaxEditBytes, // an escape takes six bytes for one
		Hint: `send {"put":[{"name":…,"data":…,"require":…,"load":…}],"delete":[NAME],"pause":[NAME],"resume":[NAME]}`,
	},
	Problems: []problem.Kind{
		problem.TooLarge, problem.UnknownType, problem.UnknownShard, problem.Conflict, problem.Unavailable,
		problem.UnknownOutcome, problem.NotYet,
	},
})

var nameParam = Param{Name: "name", Doc: "the shard's name", Required: true}

// ExplainName is GET /cluster/shards/{type}/explain.
var ExplainName = declare[NameRequest, ExplainView](Route{
	Method: "GET", Pattern: "/cluster/shards/{type}/explain", Access: Read,
	Summary: "Explain the placement of a named shard",
	Query:   []Param{nameParam},
	Problems: []problem.Kind{
		problem.UnknownType, problem.UnknownShard, problem.Conflict, problem.Unavailable, problem.NotYet,
	},
})

// MoveName is POST /cluster/shards/{type}/move.
var MoveName = declare[PlaceNameRequest, *ExplainView](Route{
	Method: "POST", Pattern: "/cluster/shards/{type}/move", Access: Admin, Status: 202,
	Audit:    "shard.move-named",
	Summary:  "Move a named shard to a worker; 200 with an explanation if it is already there",
	Query:    []Param{nameParam, {Name: "node", Doc: "the worker", Required: true}},
	Problems: operating(problem.UnknownType, problem.UnknownShard),
})

// PinName is POST /cluster/shards/{type}/pin.
var PinName = declare[PlaceNameRequest, None](Route{
	Method: "POST", Pattern: "/cluster/shards/{type}/pin", Access: Admin, Status: 204,
	Audit:    "shard.pin-named",
	Summary:  "Pin a named shard to a worker, or unpin it",
	Query:    []Param{nameParam, {Name: "node", Doc: "the worker to pin the shard to; omit it to unpin"}},
	Problems: operating(problem.UnknownType, problem.UnknownShard),
})

// MaxNamesPage is the highest limit of a page of names.
const MaxNamesPage = 10_000

// The states of a named shard.
const (
	NameRunning  = "running"
	NameStarting = "starting"
	NameMoving   = "moving"
	NameStopping = "stopping"
	NameWaiting  = "waiting"
	NamePaused   = "paused"
)

// NameStates are the values of NameView.State.
var NameStates = []string{NameRunning, NameStarting, NameMoving, NameStopping, NameWaiting, NamePaused}

// NameStateOf returns the state of a named shard.
func NameStateOf(r *protocol.ShardRecord) string {
	switch {
	case r.Owner.IsZero() && r.Paused:
		return NamePaused
	case r.Owner.IsZero():
		return NameWaiting
	case !r.Target.IsZero() && r.Target != r.Owner:
		return NameMoving
	case r.State != protocol.Homed:
		return NameStopping
	case r.Starting:
		return NameStarting
	}
	return NameRunning
}

// Confiner is a request about named shards, which a token's scope may limit.
type Confiner interface {
	// Confine returns the names that the request concerns, or their prefixes. It asks for no data unless mayEdit.
	Confine(mayEdit bool) []string
}

// NameRequest names a shard of a named type.
type NameRequest struct {
	Type sharding.TypeName `path:"type,known"`
	Name string            `query:"name"`
}

// PlaceNameRequest names a shard of a named type, and a worker for it.
type PlaceNameRequest struct {
	Type sharding.TypeName `path:"type,known"`
	Name string            `query:"name"`
	Node sharding.NodeID   `query:"node"`
}

// NamesQuery selects a page of names.
type NamesQuery struct {
	Type   sharding.TypeName `path:"type,known"`
	Name   *string           `query:"name"`
	Prefix string            `query:"prefix"`
	Search string            `query:"search"`
	State  string            `query:"state"`
	Owner  sharding.NodeID   `query:"owner"`
	After  string            `query:"after"`
	Limit  int               `query:"limit"`
	Data   bool              `query:"data"`
}

// Check implements Checker.
func (q *NamesQuery) Check(Types) error {
	if q.Name != nil {
		return checkNames(*q.Name)
	}
	if !utf8.ValidString(q.Prefix + " " + q.Search + " " + q.After + " " + string(q.Owner)) {
		return badRequest("parameters prefix, search, owner and after must be UTF-8", "")
	}
	return nil
}

// Confine implements Confiner.
func (q *NamesQuery) Confine(mayEdit bool) []string {
	q.Data = q.Data && mayEdit
	if q.Name != nil {
		return []string{*q.Name}
	}
	return []string{q.Prefix}
}

// NamesView is GET /shards/{type}.
type NamesView struct {
	Type   sharding.TypeName `json:"type"`
	Shards []NameView        `json:"shards"`
	Next   string            `json:"next,omitempty"` // absent on the last page
	// Total counts all names of the type, and Bytes those with their data and loads. MaxNames is how many it may have.
	// The three are absent in the reply about one name.
	Total    int `json:"total,omitempty"`
	Bytes    int `json:"bytes,omitempty"`
	MaxNames int `json:"maxNames,omitempty"`
	// Revision identifies the names with the prefix of the query, and all their fields. It is absent without the data,
	// and in the reply about one name.
	Revision string `json:"revision,omitempty"`
	// WithData is false if the data is left out, on request or because the token may not edit.
	WithData bool `json:"withData"`
	// Metrics are the type's load.metrics. AcceptsLoad says that the cluster's version lets names declare them.
	Metrics     []string `json:"metrics,omitempty"`
	AcceptsLoad bool     `json:"acceptsLoad,omitempty"`
}

// NameItem is what an operator says of a named shard.
type NameItem struct {
	Name    string          `json:"name"`
	Data    json.RawMessage `json:"data,omitempty"`
	Require string          `json:"require,omitempty"`
	Load    DeclaredLoad    `json:"load,omitempty"`
}

// ItemOf returns the JSON form of an item.
func ItemOf(n protocol.NamedShard) NameItem {
	return NameItem{Name: n.Name, Data: n.Data, Require: n.Require, Load: n.Load.Values()}
}

// Normalize checks an item, and gives it the spelling that a list would have.
func (it *NameItem) Normalize() error {
	n, err := it.parse()
	*it = ItemOf(n)
	return err
}

// parse checks an item, and returns it as the log has it.
func (it NameItem) parse() (protocol.NamedShard, error) {
	n := protocol.NamedShard{Name: it.Name, Data: it.Data, Require: it.Require}
	if err := n.Normalize(); err != nil {
		return n, err
	}
	load, err := protocol.DeclareLoad(it.Load)
	if err != nil {
		return n, fmt.Errorf("the load of %q %w", it.Name, err)
	}
	n.Load = load
	return n, nil
}

// Shard returns a normalized item as the log has it.
func (it NameItem) Shard() protocol.NamedShard {
	load, _ := protocol.DeclareLoad(it.Load) // Normalize has checked it
	return protocol.NamedShard{Name: it.Name, Data: it.Data, Require: it.Require, Load: load}
}

// Size returns what the item counts towards protocol.MaxEditBytes.
func (it NameItem) Size() int { return it.Shard().Size() }

// NameView is a named shard.
type NameView struct {
	NameItem
	State  string          `json:"state" oneOf:"running,starting,moving,stopping,waiting,paused"`
	Paused bool            `json:"paused"` // it may still be stopping
	Owner  sharding.NodeID `json:"owner,omitempty"`
	Epoch  sharding.Epoch  `json:"epoch,omitempty"` // of the owner's grant
	Target sharding.NodeID `json:"target,omitempty"`
	Pinned sharding.NodeID `json:"pinned,omitempty"`
	// Measured has the values that its workers have reported, by metric. One that is absent is unknown.
	Measured map[string]float64 `json:"measured,omitempty"`
	// Blocked, FailedOn and Failure are as in ExplainView.
	Blocked  string          `json:"blocked,omitempty"`
	FailedOn sharding.NodeID `json:"failedOn,omitempty"`
	Failure  string          `json:"failure,omitempty"`
}

func checkNames(names ...string) error {
	for _, name := range names {
		if err := protocol.CheckShardName(name); err != nil {
			return badRequest(err.Error(), "")
		}
	}
	return nil
}

// Check implements Checker.
func (r *NameRequest) Check(Types) error { return checkNames(r.Name) }

// Check implements Checker.
func (r *PlaceNameRequest) Check(Types) error { return checkNames(r.Name) }
