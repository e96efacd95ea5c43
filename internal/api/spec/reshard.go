package spec

import (
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// ReshardStatus is GET /cluster/types/{type}/reshard.
var ReshardStatus = declare[ReshardTarget, ReshardView](Route{
	Method: "GET", Pattern: "/cluster/types/{type}/reshard", Access: Read,
	Summary:  "Show the progress of a type's reshard, or whether its shards are too few to balance",
	Problems: []problem.Kind{problem.UnknownType, problem.Unavailable, problem.NotYet},
})

// Reshard is POST /cluster/types/{type}/reshard.
var Reshard = declare[ReshardRequest, ReshardView](Route{
	Method: "POST", Pattern: "/cluster/types/{type}/reshard", Access: Admin,
	Audit:   "cluster.reshard",
	Summary: "Double a type's shards while it serves requests, or resume a paused reshard",
	Query: []Param{
		{Name: "shards", Doc: "the number to reach; default: twice the present one, or the goal of the reshard in " +
			"progress; required for a worker type"},
		{Name: "dry_run", Doc: "1: check the request and estimate its cost, but change nothing", OneOf: onlyOne},
		{Name: "confirm", Doc: "1: accept that entities without durable state restart", OneOf: onlyOne},
	},
	Problems: operating(problem.UnknownType),
})

// PauseReshard is POST /cluster/types/{type}/reshard/pause.
var PauseReshard = declare[ReshardTarget, ReshardView](Route{
	Method: "POST", Pattern: "/cluster/types/{type}/reshard/pause", Access: Admin,
	Audit:    "cluster.pause-reshard",
	Summary:  "Begin no further split of a type; those in progress finish",
	Problems: operating(problem.UnknownType),
})

// ReshardTarget names a type.
type ReshardTarget struct {
	Type sharding.TypeName `path:"type,known"`
}

// ReshardRequest begins or resumes a reshard.
type ReshardRequest struct {
	Type    sharding.TypeName `path:"type,known"`
	Shards  uint32            `query:"shards"`
	DryRun  bool              `query:"dry_run"`
	Confirm bool              `query:"confirm"`
}

// The values of ReshardView.State.
const (
	ReshardIdle    = "idle"
	ReshardRunning = "running"
	ReshardPaused  = "paused"
)

// ReshardView is the state of a type's reshard.
type ReshardView struct {
	Type    sharding.TypeName `json:"type"`
	State   string            `json:"state" oneOf:"idle,running,paused"`
	Initial uint32            `json:"initial"` // the number of shards that the type was created with
	Shards  uint32            `json:"shards"`  // including those that the present doubling has yet to fill
	Goal    uint32            `json:"goal"`
	// Splits counts those of the whole reshard. It and Finished are 0 while the state is idle.
	Splits   uint32       `json:"splits"`
	Finished uint32       `json:"finished"`
	Active   []SplitView  `json:"active"`             // at most 100
	Obstacle string       `json:"obstacle,omitempty"` // why a split was aborted or cannot begin
	Advice   string       `json:"advice,omitempty"`   // why the shards are too few or too large to balance
	Cost     *ReshardCost `json:"cost,omitempty"`     // in the reply to a request for a reshard
	// Workers is set for a worker type. It has no splits: all its shards stop, and then the new ones start.
	Workers bool   `json:"workers,omitempty"`
	Owned   uint32 `json:"owned,omitempty"` // the shards of a worker type that still have to stop
}

// SplitView is a split in progress.
type SplitView struct {
	Parent sharding.ShardID `json:"parent"`
	Child  sharding.ShardID `json:"child"`
	Node   sharding.NodeID  `json:"node"` // the parent's owner
	State  string           `json:"state" oneOf:"preparing,copying,switched,cleaning,settling"`
}

// ReshardCost is an estimate from the sizes that the nodes have reported.
type ReshardCost struct {
	Goal  uint32         `json:"goal"`
	Bytes uint64         `json:"bytes"` // to rewrite, not counting standbys
	Disks []DiskNeedView `json:"disks"` // of the nodes with embedded replicas
}

// DiskNeedView is the disk space that a node needs during a reshard, and what it has above its reserve.
type DiskNeedView struct {
	Node      sharding.NodeID `json:"node"`
	Needed    uint64          `json:"needed"`
	Available uint64          `json:"available"`
}
