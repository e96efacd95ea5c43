package spec

import (
	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Workers is GET /cluster/workers.
var Workers = declare[WorkersQuery, WorkersView](Route{
	Method: "GET", Pattern: "/cluster/workers", Access: Read,
	Summary: "List the workers of worker types, as the leader sees them",
	Query: []Param{
		{Name: "type", Doc: "default: all worker types"},
		{Name: "name", Doc: "list only the workers with this name"},
	},
	Problems: []problem.Kind{problem.UnknownType, problem.Unavailable, problem.NotYet},
})

// WorkersQuery selects workers.
type WorkersQuery struct {
	Type sharding.TypeName `query:"type,filter"`
	Name sharding.NodeID   `query:"name"`
}

// WorkersView is GET /cluster/workers.
type WorkersView struct {
	Types []WorkerTypeView `json:"types"` // by name
}

// WorkerTypeView is a worker type. Its figures cover all workers, also those that are not listed.
type WorkerTypeView struct {
	Type    sharding.TypeName `json:"type"`
	Shards  int               `json:"shards"`
	Unowned int               `json:"unowned"`
	Paused  int               `json:"paused,omitempty"` // names, which Shards does not count
	Count   int               `json:"count"`            // a process and its replacement of the same name count once
	// Unserved counts the shards that have an owner, but are starting or stopping.
	Unserved int `json:"unserved,omitempty"`
	// States counts the workers by state. Unhealthy and Overdue ones can be in any.
	States    map[string]int `json:"states"`
	Unhealthy int            `json:"unhealthy"`
	Overdue   int            `json:"overdue"`
	Workers   []WorkerView   `json:"workers"`
	// Excluded counts the workers that stay, but get no shards: they are drained or forbidden.
	Excluded int `json:"excluded,omitempty"`
	// Losses is absent if no lease has expired in the last hour.
	Losses   *WorkerLossesView `json:"losses,omitempty"`
	Troubles []TroubleView     `json:"troubles,omitempty"` // the most specific first
	// Hottest has up to five shards for each metric, in the order of load.metrics and then the highest first.
	Hottest []HotShardView `json:"hottest,omitempty"`
}

// WorkerLossesView counts the expired leases since the last hour without one.
type WorkerLossesView struct {
	Count   int              `json:"count"`
	Since   string           `json:"since"`   // RFC 3339, UTC
	Missing int              `json:"missing"` // those of the workers that no other has replaced
	Latest  []LostWorkerView `json:"latest"`  // at most 10, newest first
}

// LostWorkerView is a worker as it was when its lease expired.
type LostWorkerView struct {
	Name   sharding.NodeID `json:"name"`
	Time   string          `json:"time"` // RFC 3339, UTC
	Zone   string          `json:"zone"`
	Shards int             `json:"shards"`
}

// TroubleView counts the shards with one trouble, and lists the first three.
type TroubleView struct {
	Trouble string              `json:"trouble" oneOf:"deadly,failing,unowned,down,slow"`
	Count   int                 `json:"count"`
	Shards  []TroubledShardView `json:"shards"`
}

// TroubledShardView has some fields of ExplainView.
type TroubledShardView struct {
	Shard    sharding.ShardID `json:"shard" unless:"name"`
	Name     string           `json:"name,omitempty"`
	Node     sharding.NodeID  `json:"node"`
	Blocked  string           `json:"blocked,omitempty"`
	Delay    string           `json:"delay,omitempty"`
	FailedOn sharding.NodeID  `json:"failedOn,omitempty"`
	Failure  string           `json:"failure,omitempty"`
}

// MarshalJSON leaves out the number of a named shard.
func (v TroubledShardView) MarshalJSON() ([]byte, error) {
	type fields TroubledShardView
	return events.MarshalShard(fields(v), v.Shard, v.Name)
}

// WorkerStates are the values of WorkerView.State.
var WorkerStates = []string{"up", "joining", WorkerDraining, "replaced"}

// WorkerDraining is the state of a worker that leaves, or that an operator drains.
const WorkerDraining = "draining"

// WorkerView is one process. Two have the same name while one replaces the other.
type WorkerView struct {
	Name        sharding.NodeID      `json:"name"`
	Incarnation sharding.Incarnation `json:"incarnation"`
	State       string               `json:"state" oneOf:"up,joining,draining,replaced"`
	Unhealthy   string               `json:"unhealthy,omitempty"` // the reason
	Overdue     bool                 `json:"overdue"`             // it has missed a renewal
	Forbidden   bool                 `json:"forbidden"`           // by the rule require
	Drained     bool                 `json:"drained,omitempty"`   // by an operator, who can undo that
	Warning     string               `json:"warning,omitempty"`   // what is wrong with its metrics

	Address  string            `json:"address"`
	Zone     string            `json:"zone"`
	Tags     map[string]string `json:"tags,omitempty"`
	Capacity uint64            `json:"capacity"`

	Shards    int               `json:"shards"` // that it owns, with those that are starting or stopping
	Starting  int               `json:"starting"`
	Stopping  int               `json:"stopping"`
	Preparing int               `json:"preparing,omitempty"` // further shards, which it loads before it gets them
	Metrics   map[string]uint64 `json:"metrics,omitempty"`   // the rounded sums over its shards, if all are measured
	// Measured is Metrics before the rounding. Only the leader's own metrics need it.
	Measured map[string]float64 `json:"-" cbor:"-"`

	Load   []WorkerLoadView `json:"load,omitempty"` // in the order of load.metrics
	Limits []HardLimitView  `json:"limits,omitempty"`

	LastCallMS int64 `json:"lastCallMs"` // how long ago
	LeaseMS    int64 `json:"leaseMs"`
}

// WorkerCountView is the number of workers that a type has.
type WorkerCountView struct {
	Type  sharding.TypeName `json:"type"`
	Count int               `json:"count"`
}
