package httpapi

import (
	"cmp"
	"maps"
	"net/http"
	"slices"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// LoadView is GET /cluster/load. Its rates are the averages over about 5 s that strategies see too.
type LoadView struct {
	Nodes   []NodeLoadView  `json:"nodes"`   // by name
	Busiest []ShardLoadView `json:"busiest"` // by rate, then by entities
	Largest []ShardLoadView `json:"largest"` // by bytes
	Levels  *LevelsView     `json:"levels"`  // nil unless the query asks for them
}

// NodeLoadView is the last report of a node. What it has not measured is nil.
type NodeLoadView struct {
	Node     sharding.NodeID `json:"node"`
	CPU      *uint64         `json:"cpu"` // thousandths, like Memory and Disk
	Memory   *uint64         `json:"memory"`
	Disk     *uint64         `json:"disk"`
	Entities *uint64         `json:"entities"`
	Rate     *uint64         `json:"rate"`  // messages a second
	Depth    *uint64         `json:"depth"` // messages that wait
	Bytes    *uint64         `json:"bytes"` // of the shards that it owns
	// The shares are also nil if the leader runs an older release.
	RateShare  *FairShareView `json:"rateShare"`
	BytesShare *FairShareView `json:"bytesShare"`
}

// ShardLoadView is the load of one shard.
type ShardLoadView struct {
	Type     sharding.TypeName `json:"type"`
	Shard    sharding.ShardID  `json:"shard"`
	Node     sharding.NodeID   `json:"node"`
	Entities uint32            `json:"entities"`
	Rate     uint32            `json:"rate"` // MeanRate, rounded
	Bytes    uint64            `json:"bytes"`
	MeanRate float64           `json:"meanRate"` // messages a second
}

// Resource is a kind of load.
type Resource string

// The resources.
const (
	ByRate  Resource = "rate"
	ByBytes Resource = "bytes"
)

// LoadQuery asks for the levels of a type's shards. The zero value asks for none.
type LoadQuery struct {
	Type   sharding.TypeName `json:"type"`
	Levels Resource          `json:"levels"`
}

// Reports are the last load reports of the nodes.
type Reports map[sharding.NodeID]*protocol.NodeLoad

const (
	mostRanked = 50
	// perMessage is one message a second in the unit of protocol.Traffic.
	perMessage = 1000
)

// rateOf returns the average rate of a shard of a report, or that of the last second if the node runs an older release.
func rateOf(l *protocol.NodeLoad, s *protocol.ShardLoad) uint64 {
	if l.Averaged {
		return uint64(s.Traffic.Fast)
	}
	return perMessage * uint64(s.Rate)
}

func wholeMessages(rate uint64) uint64 { return (rate + perMessage/2) / perMessage }

func (v *ShardLoadView) setTraffic(l *protocol.NodeLoad, s *protocol.ShardLoad) {
	rate := rateOf(l, s)
	v.Entities, v.Rate, v.MeanRate = s.Entities, uint32(wholeMessages(rate)), float64(rate)/perMessage
}

func stateOf(l *protocol.NodeLoad) []protocol.ShardStateLoad {
	if l.State == nil {
		return nil
	}
	return l.State.Shards
}

// LoadOf makes the view of the reports, without levels. It takes time in proportion to the reported shards, and
// allocates nothing per shard.
func LoadOf(reports Reports, members []protocol.MemberRecord) (v LoadView) {
	rates, sizes := newUsage(perMessage), newUsage(1)
	noise := averageNoise
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		l := reports[node]
		row := NodeLoadView{
			Node: node, CPU: l.CPU, Memory: l.Mem, Disk: l.Disk, Entities: l.Entities, Rate: l.Rate, Depth: l.Depth,
		}
		if l.Rate != nil {
			rates.byNode[node] = 0
		}
		if l.State != nil {
			sizes.byNode[node] = 0
		}
		for i := range l.Shards {
			s := &l.Shards[i]
			rates.add(node, s.Type, rateOf(l, s))
			shard := ShardLoadView{Type: s.Type, Shard: s.Shard, Node: node}
			shard.setTraffic(l, s)
			v.Busiest = rank(v.Busiest, shard, busier)
		}
		if l.Averaged {
			row.Rate = new(wholeMessages(rates.byNode[node]))
		} else {
			noise = rateNoise
		}
		for _, s := range stateOf(l) {
			if size := s.Bytes; size > 0 {
				sizes.add(node, s.Type, size)
				shard := ShardLoadView{Type: s.Type, Shard: s.Shard, Node: node, Bytes: size}
				v.Largest = rank(v.Largest, shard, larger)
			}
		}
		if l.State != nil {
			row.Bytes = new(sizes.byNode[node])
		}
		v.Nodes = append(v.Nodes, row)
	}

	rateShares, bytesShares := rates.shares(members, noise), sizes.shares(members, bytesNoise)
	for i := range v.Nodes {
		n := &v.Nodes[i]
		n.RateShare, n.BytesShare = rateShares[n.Node], bytesShares[n.Node]
	}
	v.complete(reports)
	return v
}

// complete adds the bytes of the busiest shards and the traffic of the largest, which a report lists separately.
func (v *LoadView) complete(reports Reports) {
	for i := range v.Busiest {
		row := &v.Busiest[i]
		for _, s := range stateOf(reports[row.Node]) {
			if s.Shard == row.Shard && s.Type == row.Type {
				row.Bytes = s.Bytes
				break
			}
		}
	}
	for i := range v.Largest {
		row := &v.Largest[i]
		for _, s := range reports[row.Node].Shards {
			if s.Shard == row.Shard && s.Type == row.Type {
				row.setTraffic(reports[row.Node], &s)
				break
			}
		}
	}
}

// rank inserts a row into a sorted list of at most mostRanked.
func rank(list []ShardLoadView, row ShardLoadView, order func(a, b ShardLoadView) int) []ShardLoadView {
	if len(list) == mostRanked && order(row, list[mostRanked-1]) >= 0 {
		return list
	}
	at, _ := slices.BinarySearchFunc(list, row, order)
	return slices.Insert(list[:min(len(list), mostRanked-1)], at, row)
}

func busier(a, b ShardLoadView) int {
	return cmp.Or(cmp.Compare(b.MeanRate, a.MeanRate), cmp.Compare(b.Entities, a.Entities), byShard(a, b))
}

func larger(a, b ShardLoadView) int { return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), byShard(a, b)) }

func byShard(a, b ShardLoadView) int {
	return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Shard, b.Shard))
}

func (s *Server) load(c *call) (err error) {
	q := LoadQuery{Type: sharding.TypeName(c.query.Get("type")), Levels: Resource(c.query.Get("levels"))}
	if q.Levels != "" {
		if q.Type, err = s.oneType(q.Type); err != nil {
			return err
		}
	} else if q.Type != "" {
		return &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "parameter type applies only to levels; the other figures cover all types",
			Hint:   "remove it, or add levels=rate or levels=bytes",
		}
	}
	v, err := s.node.Load(c.r.Context(), q)
	if err != nil {
		return err
	}
	v.Nodes, v.Busiest, v.Largest = orEmpty(v.Nodes), orEmpty(v.Busiest), orEmpty(v.Largest)
	return c.json(http.StatusOK, v)
}
