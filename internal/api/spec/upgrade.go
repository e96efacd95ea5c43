package spec

import (
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Upgrade is GET /cluster/upgrade.
var Upgrade = declare[None, UpgradeView](Route{
	Method: "GET", Pattern: "/cluster/upgrade", Access: Read,
	Summary:  "Show the active cluster version and the nodes that block the next one",
	Problems: []problem.Kind{problem.Unavailable},
})

// Activate is POST /cluster/upgrade.
var Activate = declare[None, UpgradeView](Route{
	Method: "POST", Pattern: "/cluster/upgrade", Access: Admin,
	Audit:    "cluster.upgrade",
	Summary:  "Irreversibly activate the newest cluster version that all nodes support",
	Problems: operating(),
})

// UpgradeView is GET /cluster/upgrade. Versions are those of what nodes write for one another, and not of releases.
type UpgradeView struct {
	Active    uint32  `json:"active"`
	Activated *string `json:"activated"` // when; RFC 3339, UTC; nil: the cluster began with it
	Next      *uint32 `json:"next"`      // nil: the release that coordinates knows no newer one
	// WaitsFor are the nodes that keep Next from being activated.
	WaitsFor []WaitView `json:"waitsFor"`
	// Due is when Next is activated without a request, if nothing changes; nil: not by itself, or it waits for nodes.
	Due   *string       `json:"due"`
	Nodes []ReleaseView `json:"nodes"` // by name
}

// WaitView is a node, or a raft server without one, that the next version waits for.
type WaitView struct {
	Node sharding.NodeID `json:"node"` // empty: it is not known which node ran the raft server
	Why  string          `json:"why"`  // for people
}

// ReleaseView is what a node runs.
type ReleaseView struct {
	Name    sharding.NodeID `json:"name"`
	Version string          `json:"version"` // of the release
	Reads   uint32          `json:"reads"`   // the newest version that it reads
}
