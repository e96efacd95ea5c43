package httpapi

import (
	"net/http"
	"reflect"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// ShardMap is a node's map of one type.
type ShardMap struct {
	Revision sharding.Revision
	Pages    [][]protocol.ShardRecord // all shards, in order
	Hosts    []sharding.NodeID
}

func (s *Server) shardMap(c *call) error {
	t, err := s.Types().One(sharding.TypeName(c.query.Get("type")))
	if err != nil {
		return err
	}
	text, err := s.mapText(t)
	if err == nil {
		c.bytes(http.StatusOK, "application/json", append(text, '\n'))
	}
	return err
}

// mapText takes its turn among the large answers, so that many pages together keep one processor busy at most.
func (s *Server) mapText(t sharding.TypeName) ([]byte, error) {
	m := s.node.Map(t)
	s.turn.Lock()
	defer s.turn.Unlock()
	return marshal(m.view(t))
}

func (m ShardMap) view(t sharding.TypeName) spec.MapView {
	v := spec.MapView{Type: t, Revision: m.Revision}
	numbers := map[sharding.NodeID]int{"": -1}
	number := func(node sharding.NodeID) int {
		n, known := numbers[node]
		if !known {
			n = len(v.Nodes)
			numbers[node], v.Nodes = n, append(v.Nodes, node)
		}
		return n
	}
	for _, node := range m.Hosts {
		number(node)
	}

	for _, page := range m.Pages {
		for i := range page {
			r := &page[i]
			home := r.Owner.Node
			switch {
			case r.State == protocol.Waiting:
				home, v.Waiting = r.Source.Node, append(v.Waiting, r.Shard)
			case r.State == protocol.Moving, r.State == protocol.Fenced, !r.Target.IsZero():
				v.Moving = append(v.Moving, spec.TargetView{Shard: r.Shard, To: r.Target.Node})
			}
			if r.Starting {
				v.Starting = append(v.Starting, r.Shard)
			}
			v.Homes = append(v.Homes, number(home))
		}
	}
	fillLists(reflect.ValueOf(&v))
	return v
}
