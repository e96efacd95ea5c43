package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
)

// These views come from the nodes themselves, so they need no leader. The replies use the views' JSON names as keys.
const (
	callTypeLoad = "type-load/1" // nothing → spec.TypeLoadsView of one node
	callOutliers = "outliers/1"  // nothing → spec.OutliersView of one node
)

// Overload describes the waiting and refused work of this node.
type Overload interface {
	TypeStats(sharding.TypeName) (dataplane.TypeStats, bool)
	StoreLimit() entity.LimitStats
	Outliers() entity.Outliers
}

// overloadAPI collects the backlogs, waiting times and refusals of all nodes.
type overloadAPI struct {
	fanOut
	types catalog
	local Overload
}

func newOverloadAPI(c Config, types catalog) *overloadAPI {
	a := &overloadAPI{fanOut: newFanOut(c), types: types, local: c.Entities}
	c.Mux.Handle(callTypeLoad, a.serveTypeLoad)
	c.Mux.Handle(callOutliers, a.serveOutliers)
	return a
}

func (a *overloadAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.TypeLoad, httpapi.NoRequest(a.typeLoad))
	httpapi.Handle(s, spec.Outliers, httpapi.NoRequest(a.outliers))
}

func (a *overloadAPI) typeLoad(ctx context.Context) (v spec.TypeLoadsView, _ error) {
	replies, silent := queryNodes[spec.TypeLoadsView](ctx, a.fanOut, callTypeLoad)
	for _, r := range replies {
		v.Types, v.Stores = append(v.Types, r.Types...), append(v.Stores, r.Stores...)
	}
	slices.SortStableFunc(v.Types, func(x, y spec.TypeLoadView) int { return cmp.Compare(x.Type, y.Type) })
	v.Silent = silent
	return v, nil
}

func (a *overloadAPI) outliers(ctx context.Context) (v spec.OutliersView, _ error) {
	replies, silent := queryNodes[spec.OutliersView](ctx, a.fanOut, callOutliers)
	for _, r := range replies {
		v.Slowest, v.Largest = append(v.Slowest, r.Slowest...), append(v.Largest, r.Largest...)
		v.Backlogged = append(v.Backlogged, r.Backlogged...)
	}
	sortDescending(v.Slowest, func(e spec.SlowEntityView) float64 { return e.TurnSeconds })
	sortDescending(v.Largest, func(e spec.LargeEntityView) uint64 { return e.Bytes })
	sortDescending(v.Backlogged, func(e spec.BackloggedEntityView) int { return e.Backlog })
	v.Silent = silent
	return v, nil
}

func sortDescending[T any, V cmp.Ordered](list []T, value func(T) V) {
	slices.SortStableFunc(list, func(x, y T) int { return cmp.Compare(value(y), value(x)) })
}

func (a *overloadAPI) serveTypeLoad(context.Context, transport.Peer, []byte) ([]byte, error) {
	store := spec.StoreLimitView{Node: a.self.Node, LimitView: limitView(a.local.StoreLimit())}
	v := spec.TypeLoadsView{Stores: []spec.StoreLimitView{store}}
	for _, t := range a.types.Types() {
		s, ok := a.local.TypeStats(t)
		if !ok {
			continue
		}
		row := spec.TypeLoadView{
			Type: t, Node: a.self.Node, Backlog: s.Backlog, WaitSeconds: s.Wait.Seconds(),
			PredictedWaitSeconds: s.PredictedWait.Seconds(), RefusalRate: s.RefusalRate,
		}
		for i, reason := range dataplane.RefusalReasons {
			row.Refused = append(row.Refused, spec.RefusalsView{Reason: reason, Count: s.Refused[i]})
		}
		if s.Service != nil {
			row.Service = new(limitView(*s.Service))
		}
		v.Types = append(v.Types, row)
	}
	return cbor.Marshal(v)
}

func limitView(l entity.LimitStats) spec.LimitView {
	return spec.LimitView{Limit: l.Size, InUse: l.Held}
}

func (a *overloadAPI) serveOutliers(context.Context, transport.Peer, []byte) ([]byte, error) {
	placed := func(o entity.Outlier) spec.PlacedEntity {
		name := spec.NameOf(o.Type, o.ID)
		name.ID = string([]rune(name.ID)) // a CBOR text must be UTF-8; this replaces other bytes as JSON does
		return spec.PlacedEntity{EntityName: name, Shard: o.Shard, Node: a.self.Node}
	}
	var v spec.OutliersView
	all := a.local.Outliers()
	for _, o := range all.Slowest {
		seconds := time.Duration(o.Value).Seconds()
		v.Slowest = append(v.Slowest, spec.SlowEntityView{PlacedEntity: placed(o), TurnSeconds: seconds})
	}
	for _, o := range all.Largest {
		v.Largest = append(v.Largest, spec.LargeEntityView{PlacedEntity: placed(o), Bytes: uint64(o.Value)})
	}
	for _, o := range all.Backlogged {
		v.Backlogged = append(v.Backlogged, spec.BackloggedEntityView{PlacedEntity: placed(o), Backlog: int(o.Value)})
	}
	return cbor.Marshal(v)
}
