package spec

import (
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// DropType is POST /cluster/types/{type}/drop.
var DropType = declare[DropRequest, DropView](Route{
	Method: "POST", Pattern: "/cluster/types/{type}/drop", Access: Admin,
	Audit:    "cluster.drop-type",
	Summary:  "Delete a type that no node has any more, with all its state",
	Query:    []Param{{Name: "confirm", Doc: "1: delete it; without this, nothing changes", OneOf: onlyOne}},
	Problems: operating(problem.UnknownType),
})

// DropRequest drops a type. Without Confirm it makes the same checks and changes nothing.
type DropRequest struct {
	Type    sharding.TypeName `path:"type"`
	Confirm bool              `query:"confirm"`
}

// The values of DropView.State.
const (
	DropRemoved  = "removed"  // no node has the type, and its state is kept
	DropDeleting = "deleting" // it is dropped, and its rows are still in PostgreSQL
	DropDone     = "dropped"  // its name is free
)

// DropView is the reply of POST /cluster/types/{type}/drop. The last three fields describe the type before the request,
// and are empty if it was dropped earlier.
type DropView struct {
	Type        sharding.TypeName `json:"type"`
	State       string            `json:"state"`
	Shards      uint32            `json:"shards"`
	Persistence string            `json:"persistence"`
	Nodes       []sharding.NodeID `json:"nodes"` // with in-sync replicas of its embedded state
}
