package spec

import (
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Replication is GET /cluster/replication.
var Replication = declare[None, ReplicationView](Route{
	Method: "GET", Pattern: "/cluster/replication", Access: Read,
	Summary:  "Show the replication status of each type and node",
	Problems: []problem.Kind{problem.Unavailable},
})

// Scrub is POST /cluster/scrub.
var Scrub = declare[NodeRequest, NodesHealthView](Route{
	Method: "POST", Pattern: "/cluster/scrub", Access: Admin, Status: 202,
	Audit:    "cluster.scrub",
	Summary:  "Start verifying the checksums of all replicas",
	Query:    []Param{{Name: "node", Doc: "default: all nodes"}},
	Problems: []problem.Kind{problem.UnknownNode, problem.Conflict, problem.Unavailable},
})

// ReplicationView is GET /cluster/replication.
type ReplicationView struct {
	Types    []TypeReplicationView `json:"types"`  // with embedded persistence, by name
	Nodes    []NodeHealthView      `json:"nodes"`  // with an embedded storage engine, by name
	Silent   []sharding.NodeID     `json:"silent"` // nodes that did not reply in time
	Warnings []string              `json:"warnings"`
}

// TypeReplicationView counts the shards of a type by their replication status.
type TypeReplicationView struct {
	Type        sharding.TypeName `json:"type"`
	Standby     int               `json:"standby"` // wanted per shard
	MinReplicas int               `json:"minReplicas"`
	Shards      int               `json:"shards"` // allocated
	// UnderReplicated shards have fewer than Standby + 1 in-sync replicas on registered nodes.
	UnderReplicated int `json:"underReplicated"`
	// BelowMinReplicas shards still enforce a lower minimum than MinReplicas.
	BelowMinReplicas int `json:"belowMinReplicas"`
	// Blocked shards reject writes, because they have fewer in-sync replicas than their minimum.
	Blocked int `json:"blocked"`
}

// NodesHealthView is the reply of POST /cluster/scrub: the nodes as they were just before their scrubs started.
type NodesHealthView struct {
	Nodes  []NodeHealthView  `json:"nodes"`
	Silent []sharding.NodeID `json:"silent"`
}

// NodeHealthView is the state of the replicas on one node.
type NodeHealthView struct {
	Node        sharding.NodeID      `json:"node"`
	Incarnation sharding.Incarnation `json:"incarnation"`
	Standbys    int                  `json:"standbys"`         // in-sync replicas of other nodes' shards
	Recovering  int                  `json:"recovering"`       // replicas that are not yet known to be in sync
	Corrupt     int                  `json:"corrupt"`          // replicas that are not yet rebuilt
	Found       uint64               `json:"found"`            // corrupt replicas since the node started
	Fault       string               `json:"fault"`            // what is wrong with the disk; empty: nothing
	Reason      string               `json:"reason,omitempty"` // the code of Fault
	Scrub       ScrubView            `json:"scrub"`
}

// ScrubView describes the running scrub of a node, or its latest one.
type ScrubView struct {
	Running  bool    `json:"running"`
	Checked  int     `json:"checked"` // replicas
	Total    int     `json:"total"`
	Finished *string `json:"finished"` // RFC 3339, UTC; nil: no scrub has finished since the node started
}
