package httpapi

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

// HottestOf ranks the entities that a node has reported, or all nodes if node is empty.
func HottestOf(reports Reports, node sharding.NodeID) (v spec.HottestView) {
	for from, l := range reports {
		if node != "" && node != from {
			continue
		}
		for _, e := range l.Hottest {
			v.Entities = append(v.Entities, spec.EntityLoadView{
				EntityName: spec.NameOf(e.Type, string(e.ID)), Shard: e.Shard, Node: from,
				Rate: float64(e.Rate) / perMessage,
			})
		}
	}
	slices.SortFunc(v.Entities, func(a, b spec.EntityLoadView) int {
		return cmp.Or(cmp.Compare(b.Rate, a.Rate), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Type, b.Type),
			cmp.Compare(a.EscapedID, b.EscapedID))
	})
	v.Entities = v.Entities[:min(len(v.Entities), mostRanked)]
	return v
}
