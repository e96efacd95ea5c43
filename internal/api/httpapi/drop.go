package httpapi

import (
	"context"
	"net/http"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// TypeDropper deletes types that no node has in its configuration.
type TypeDropper interface {
	// DropType drops a type. Without confirm it makes the same checks and changes nothing.
	DropType(ctx context.Context, t sharding.TypeName, confirm bool) (DropView, error)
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

var dropRoutes = []route{{
	method:   http.MethodPost,
	pattern:  "/cluster/types/{type}/drop",
	access:   admin,
	summary:  "Delete a type that no node has any more, with all its state",
	query:    []param{{name: "confirm", doc: "1: delete it; without this, nothing changes", oneOf: []string{"1"}}},
	status:   200,
	reply:    DropView{},
	problems: append([]problem.Kind{problem.UnknownType}, operating...),
	handle:   (*Server).dropType,
}}

func (s *Server) dropType(c *call) error {
	confirm := c.query.Get("confirm") == "1"
	if c.query.Has("confirm") && !confirm {
		return &problem.Error{
			Kind: problem.BadRequest, Detail: "confirm must be 1", Hint: "leave it out to see what would be deleted",
		}
	}
	v, err := s.node.DropType(c.r.Context(), sharding.TypeName(c.params[0]), confirm)
	if err != nil {
		return err
	}
	v.Nodes = orEmpty(v.Nodes)
	return c.json(http.StatusOK, v)
}
