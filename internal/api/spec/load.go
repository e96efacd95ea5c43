package spec

import (
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Load is GET /cluster/load.
var Load = declare[LoadQuery, LoadView](Route{
	Method: "GET", Pattern: "/cluster/load", Access: Read,
	Summary: "Show each node's load against its fair share, and the busiest and largest shards",
	Query: []Param{
		{Name: "levels", Doc: "also grade each shard of one type", OneOf: []string{string(ByRate), string(ByBytes)}},
		typeParam,
	},
	Problems: []problem.Kind{problem.UnknownType, problem.Unavailable},
})

// Hottest is GET /cluster/load/entities.
var Hottest = declare[NodeRequest, HottestView](Route{
	Method: "GET", Pattern: "/cluster/load/entities", Access: Admin,
	Audit:    Unaudited,
	Summary:  "List the entities with the most traffic",
	Query:    []Param{{Name: "node", Doc: "default: all nodes"}},
	Problems: []problem.Kind{problem.UnknownNode, problem.Unavailable},
})

// Resource is a kind of load.
type Resource string

// The resources.
const (
	ByRate  Resource = "rate"
	ByBytes Resource = "bytes"
)

// LoadQuery asks for the levels of a type's shards. The zero value asks for none.
type LoadQuery struct {
	Type   sharding.TypeName `json:"type" query:"type"`
	Levels Resource          `json:"levels" query:"levels"`
}

// Check implements Checker.
func (q *LoadQuery) Check(known Types) (err error) {
	if q.Levels != "" {
		q.Type, err = known.One(q.Type)
	} else if q.Type != "" {
		err = badRequest("parameter type applies only to levels; the other figures cover all types",
			"remove it, or add levels=rate or levels=bytes")
	}
	return err
}

// LoadView is GET /cluster/load. Its rates are the averages over about 5 s that strategies see too.
type LoadView struct {
	Nodes   []NodeLoadView  `json:"nodes"`   // by name
	Busiest []ShardLoadView `json:"busiest"` // by rate, then by entities
	Largest []ShardLoadView `json:"largest"` // by bytes
	Levels  *LevelsView     `json:"levels"`  // nil unless the query asks for them
	// Workers has each worker type, with its first few unhealthy or overdue workers and then its busiest.
	Workers []WorkerTypeView `json:"workers,omitempty"`
}

// NodeLoadView is the last report of a node. What it has not measured is nil.
type NodeLoadView struct {
	Node       sharding.NodeID `json:"node"`
	CPU        *uint64         `json:"cpu"` // thousandths, like Memory and Disk
	Memory     *uint64         `json:"memory"`
	Disk       *uint64         `json:"disk"`
	Entities   *uint64         `json:"entities"`
	Rate       *uint64         `json:"rate"`  // messages a second
	Depth      *uint64         `json:"depth"` // messages that wait
	Bytes      *uint64         `json:"bytes"` // of the shards that it owns
	RateShare  *FairShareView  `json:"rateShare"`
	BytesShare *FairShareView  `json:"bytesShare"`
	// Connections are the open requests and streams to the servers of its proxy types.
	Connections uint64 `json:"connections,omitempty"`
	// FailedRequests are those of the last minute to its proxy types that no server has answered.
	FailedRequests uint64 `json:"failedRequests,omitempty"`
	// Metrics are those of the types that it hosts, by type and then by name.
	Metrics []MetricView `json:"metrics,omitempty"`
}

// MetricView is a node's value of a named metric, averaged over about a minute.
type MetricView struct {
	Type  sharding.TypeName `json:"type"`
	Name  string            `json:"name"`
	Value *uint64           `json:"value"` // the sum over its shards, or its server's own figure; nil if it is unknown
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
	// Metrics has the known values of its type's metrics, by name.
	Metrics map[string]uint32 `json:"metrics,omitempty"`
}

// FairShareView compares a node's use of one resource with its fair share.
type FairShareView struct {
	Fair    uint64  `json:"fair"`    // in the unit of the resource
	Percent *uint64 `json:"percent"` // of Fair; nil if the node is due nothing
	Hot     bool    `json:"hot"`
}

// LevelsView grades each shard of a type by one resource, in one byte per shard.
type LevelsView struct {
	Type sharding.TypeName `json:"type"`
	By   Resource          `json:"by"`
	// Bounds are the lowest values of levels 1 to 5. Level 0 is below the first.
	Bounds []uint64 `json:"bounds"`
	Shards string   `json:"shards"` // a digit for each shard
}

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
