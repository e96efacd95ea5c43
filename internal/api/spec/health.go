package spec

import "github.com/droverhq/drover/sharding"

// CLIAgent is the User-Agent of the command line.
const CLIAgent = "drover-cli"

// Ready is GET /readyz.
var Ready = declare[None, ReadyView](Route{
	Method: "GET", Pattern: "/readyz", Access: Public,
	Summary: "Readiness probe with its conditions; 503 during startup and shutdown, or if the disk fails",
	Also:    []int{503},
})

// Health is GET /cluster/health.
var Health = declare[None, HealthView](Route{
	Method: "GET", Pattern: "/cluster/health", Access: Read,
	Summary: "Show whether each type can be served, and the readiness and warnings of each node",
})

// ReadyView is GET /readyz.
type ReadyView struct {
	Ready      bool        `json:"ready"`
	Conditions []Condition `json:"conditions"`
	// Warnings say what a node cannot do at present though it may be ready.
	Warnings []string `json:"warnings"`
}

// HTTPStatus implements StatusChooser.
func (v ReadyView) HTTPStatus() int {
	if !v.Ready {
		return 503
	}
	return 200
}

// Condition is one condition for serving. Why says what is missing.
type Condition struct {
	Name string `json:"name"` // stable: joined, leader, regions, lease, disk, serving, replicas, storage
	OK   bool   `json:"ok"`
	Why  string `json:"why,omitempty"`
}

// Joined is the condition that a node belongs to a cluster.
const Joined = "joined"

// HealthView is GET /cluster/health.
type HealthView struct {
	Types     []TypeHealthView    `json:"types"`     // in the node.toml of a node that is up
	Nodes     []NodeReadinessView `json:"nodes"`     // that are registered and up, by name
	Silent    []sharding.NodeID   `json:"silent"`    // such nodes that did not reply in time
	Restoring bool                `json:"restoring"` // a restore has begun, and is not done
}

// TypeHealthView says whether a type can be served.
type TypeHealthView struct {
	Type    sharding.TypeName `json:"type"`
	Hosts   int               `json:"hosts"`   // nodes that are up and host it
	Waiting int               `json:"waiting"` // shards whose state is on a node that is away
	Stuck   int               `json:"stuck"`   // work items, on the nodes that replied and report them
}

// NodeReadinessView is a summary of a node's /readyz.
type NodeReadinessView struct {
	Node     sharding.NodeID `json:"node"`
	WaitsFor []string        `json:"waitsFor"` // why it is not ready; empty: it is
	Warnings []string        `json:"warnings"`
}
