package httpapitest

import (
	"context"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

// CountRefusal implements httpapi.Entities.
func (n *Node) CountRefusal(t sharding.TypeName) {
	if n.OnRefusal != nil {
		n.OnRefusal(t)
	}
}

func (n *Node) typeLoad(context.Context) (spec.TypeLoadsView, error) {
	return spec.TypeLoadsView{
		Types: []spec.TypeLoadView{{
			Type: "counter", Node: "a", Backlog: 833, WaitSeconds: 1.5, PredictedWaitSeconds: 2, RefusalRate: 12,
			Refused: []spec.RefusalsView{{Reason: "type_wait", Count: 60}},
			Service: &spec.LimitView{Limit: 16, InUse: 16},
		}},
		Stores: []spec.StoreLimitView{{Node: "a", LimitView: spec.LimitView{Limit: 256, InUse: 3}}},
	}, n.Err
}

func (n *Node) outliers(context.Context) (spec.OutliersView, error) {
	e := spec.PlacedEntity{EntityName: spec.NameOf("counter", OddID), Shard: 1, Node: "a"}
	return spec.OutliersView{
		Slowest:    []spec.SlowEntityView{{PlacedEntity: e, TurnSeconds: 0.25}},
		Largest:    []spec.LargeEntityView{{PlacedEntity: e, Bytes: 1 << 20}},
		Backlogged: []spec.BackloggedEntityView{{PlacedEntity: e, Backlog: 833}},
	}, n.Err
}
