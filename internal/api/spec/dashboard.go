package spec

import (
	"time"

	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Overview is GET /cluster.
var Overview = declare[None, OverviewView](Route{
	Method: "GET", Pattern: "/cluster", Access: Read,
	Summary: "Show the names of the cluster, this node and the types, and whether the token has admin access",
})

// Decisions is GET /cluster/decisions.
var Decisions = declare[DecisionsRequest, events.Decisions](Route{
	Method: "GET", Pattern: "/cluster/decisions", Access: Read,
	Summary: "List the latest allocation and rebalance decisions, newest first",
	Query: []Param{
		{Name: "type", Doc: "default: all types"},
		{Name: "limit", Doc: "1 to 10000; default 100", Default: "100", Max: 10_000},
	},
	Problems: []problem.Kind{problem.UnknownType, problem.Unavailable},
})

// Map is GET /cluster/map.
var Map = declare[TypeQuery, MapView](Route{
	Method: "GET", Pattern: "/cluster/map", Access: Read,
	Summary:  "Show this node's compact map of a type's shards to their owners",
	Query:    []Param{typeParam},
	Problems: []problem.Kind{problem.UnknownType},
})

// What clients need to know of GET /cluster/events.
const (
	LastEventHeader = "Last-Event-ID"
	// StreamPulse is the longest silence of a stream. A comment then tells clients and proxies that it is alive.
	StreamPulse = 5 * time.Second
)

// DecisionsRequest selects the latest decisions.
type DecisionsRequest struct {
	Type  sharding.TypeName `query:"type,filter"`
	Limit int               `query:"limit"`
}

// OverviewView is GET /cluster.
type OverviewView struct {
	Cluster string          `json:"cluster"`
	Node    sharding.NodeID `json:"node"`  // that answers
	Admin   bool            `json:"admin"` // whoever asks may change the cluster
	Types   []TypeView      `json:"types"`
}

// Restrict implements Restricter.
func (v *OverviewView) Restrict(admin bool) { v.Admin = admin }

// TypeView is a sharded type.
type TypeView struct {
	Name        sharding.TypeName `json:"name"`
	Persistence string            `json:"persistence"`       // empty: this node's file does not have the type
	Proxy       bool              `json:"proxy,omitempty"`   // its state is in the servers behind the nodes
	Workers     bool              `json:"workers,omitempty"` // they own its shards
	Named       bool              `json:"named,omitempty"`   // its shards have names
	// OnDemand says that a shard has no owner until it is used.
	OnDemand bool `json:"onDemand,omitempty"`
}

// MapView is GET /cluster/map. It asks no other node and takes two bytes a shard, so a page can ask for it often.
type MapView struct {
	Type     sharding.TypeName  `json:"type"`
	Revision sharding.Revision  `json:"revision"`
	Nodes    []sharding.NodeID  `json:"nodes"` // that host the type, or that a shard waits for
	Homes    []int              `json:"homes"` // by shard: an index into Nodes; -1: it has no home
	Moving   []TargetView       `json:"moving"`
	Waiting  []sharding.ShardID `json:"waiting"` // for the node that Homes names
	// Starting lists the shards that a worker has been granted, and has not reported as running yet.
	Starting []sharding.ShardID `json:"starting,omitempty"`
}

// TargetView says where a shard is going.
type TargetView struct {
	Shard sharding.ShardID `json:"shard"`
	To    sharding.NodeID  `json:"to"` // empty: that is not decided yet
}
