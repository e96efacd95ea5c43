package spec

import "github.com/droverhq/drover/sharding"

// Erasure is GET /cluster/erasure.
var Erasure = declare[None, ErasureView](Route{
	Method: "GET", Pattern: "/cluster/erasure", Access: Read,
	Summary: "Show whether purged data has left the files of every node",
})

// ErasureView is GET /cluster/erasure.
type ErasureView struct {
	Done  bool              `json:"done"` // on all nodes
	Nodes []NodeErasureView `json:"nodes"`
	// Warnings name the storage that Done does not cover.
	Warnings []string `json:"warnings"`
}

// NodeErasureView is the erasure on one node.
type NodeErasureView struct {
	Node   sharding.NodeID `json:"node"`
	Done   bool            `json:"done"`
	Shards int             `json:"shards"`          // that wait for their erasure
	Since  string          `json:"since,omitempty"` // of the oldest request, in RFC 3339
	Why    string          `json:"why,omitempty"`   // what prevents it
}
