package httpapi

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/droverhq/drover/internal/api/entityadmin"
	"github.com/droverhq/drover/sharding"
)

// HottestView is GET /cluster/load/entities.
type HottestView struct {
	Entities []EntityLoadView `json:"entities"` // by rate
}

// EntityLoadView is the estimated traffic of an entity.
type EntityLoadView struct {
	EntityName
	Shard sharding.ShardID `json:"shard"`
	Node  sharding.NodeID  `json:"node"`
	Rate  float64          `json:"rate"` // messages a second
}

// HottestOf ranks the entities that a node has reported, or all nodes if node is empty.
func HottestOf(reports Reports, node sharding.NodeID) (v HottestView) {
	for from, l := range reports {
		if node != "" && node != from {
			continue
		}
		for _, e := range l.Hottest {
			name := entityName(entityadmin.Key{Type: e.Type, ID: string(e.ID)})
			v.Entities = append(v.Entities, EntityLoadView{name, e.Shard, from, float64(e.Rate) / perMessage})
		}
	}
	slices.SortFunc(v.Entities, func(a, b EntityLoadView) int {
		return cmp.Or(cmp.Compare(b.Rate, a.Rate), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Type, b.Type),
			cmp.Compare(a.EscapedID, b.EscapedID))
	})
	v.Entities = v.Entities[:min(len(v.Entities), mostRanked)]
	return v
}

func (s *Server) hottest(c *call) error {
	v, err := s.node.Hottest(c.r.Context(), sharding.NodeID(c.query.Get("node")))
	if err != nil {
		return err
	}
	v.Entities = orEmpty(v.Entities)
	return c.json(http.StatusOK, v)
}
