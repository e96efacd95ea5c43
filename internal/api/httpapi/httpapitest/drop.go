package httpapitest

import (
	"context"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/sharding"
)

// DropType implements httpapi.TypeDropper.
func (n *Node) DropType(_ context.Context, t sharding.TypeName, confirm bool) (httpapi.DropView, error) {
	v := httpapi.DropView{
		Type: t, State: httpapi.DropRemoved, Shards: 4, Persistence: "embedded", Nodes: []sharding.NodeID{"a", "b"},
	}
	if !confirm {
		return v, n.Err
	}
	v.State = httpapi.DropDone
	return v, n.note("drop-type %s", t)
}
