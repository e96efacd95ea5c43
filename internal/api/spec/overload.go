package spec

import "github.com/droverhq/drover/sharding"

// TypeLoad is GET /cluster/load/types.
var TypeLoad = declare[None, TypeLoadsView](Route{
	Method: "GET", Pattern: "/cluster/load/types", Access: Read,
	Summary: "Show each type's backlog, waiting time and refusals on each node, and the adaptive limits",
})

// Outliers is GET /cluster/load/outliers.
var Outliers = declare[None, OutliersView](Route{
	Method: "GET", Pattern: "/cluster/load/outliers", Access: Admin,
	Audit:   Unaudited,
	Summary: "List each node's slowest, largest and most backlogged entities",
})

// TypeLoadsView is GET /cluster/load/types.
type TypeLoadsView struct {
	Types  []TypeLoadView    `json:"types"`  // by type, then by node
	Stores []StoreLimitView  `json:"stores"` // by node
	Silent []sharding.NodeID `json:"silent"` // did not reply in time
}

// TypeLoadView shows whether a node keeps up with the messages of a type.
type TypeLoadView struct {
	Type    sharding.TypeName `json:"type"`
	Node    sharding.NodeID   `json:"node"`
	Backlog int               `json:"backlog"` // messages in mailboxes
	// WaitSeconds is the mean time in a mailbox. Like RefusalRate, it covers about 5 s.
	WaitSeconds          float64        `json:"waitSeconds"`
	PredictedWaitSeconds float64        `json:"predictedWaitSeconds"` // 0 unless the type is congested
	RefusalRate          float64        `json:"refusalRate"`          // per second
	Refused              []RefusalsView `json:"refused"`              // since the node started
	Service              *LimitView     `json:"service"`              // in turns; nil unless it hosts a service
}

// RefusalsView counts the messages that were refused for one reason.
type RefusalsView struct {
	Reason string `json:"reason"`
	Count  uint64 `json:"count"`
}

// LimitView is the state of an adaptive limit.
type LimitView struct {
	Limit int `json:"limit"`
	InUse int `json:"inUse"`
}

// StoreLimitView is a node's limit on uncommitted writes.
type StoreLimitView struct {
	Node sharding.NodeID `json:"node"`
	LimitView
}

// OutliersView is GET /cluster/load/outliers. Each list has up to ten entities of each node, the highest value first.
type OutliersView struct {
	Slowest    []SlowEntityView       `json:"slowest"`
	Largest    []LargeEntityView      `json:"largest"`
	Backlogged []BackloggedEntityView `json:"backlogged"`
	Silent     []sharding.NodeID      `json:"silent"` // did not reply in time
}

// PlacedEntity names an entity, its shard and its node.
type PlacedEntity struct {
	EntityName
	Shard sharding.ShardID `json:"shard"`
	Node  sharding.NodeID  `json:"node"`
}

// SlowEntityView is an entity with its longest turn of the last minute, which may still be running.
type SlowEntityView struct {
	PlacedEntity
	TurnSeconds float64 `json:"turnSeconds"`
}

// LargeEntityView is a durable entity with its estimated size in memory.
type LargeEntityView struct {
	PlacedEntity
	Bytes uint64 `json:"bytes"`
}

// BackloggedEntityView is an entity with the number of its messages that have not started.
type BackloggedEntityView struct {
	PlacedEntity
	Backlog int `json:"backlog"`
}
