package httpapi

import (
	"context"
	"net/http"

	"github.com/droverhq/drover/sharding"
)

// HealthReporter reports what keeps the cluster from serving.
type HealthReporter interface {
	Health(ctx context.Context) HealthView
}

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
}

// NodeReadinessView is a summary of a node's /readyz.
type NodeReadinessView struct {
	Node     sharding.NodeID `json:"node"`
	WaitsFor []string        `json:"waitsFor"` // why it is not ready; empty: it is
	Warnings []string        `json:"warnings"`
}

var healthRoutes = []route{{
	method:  http.MethodGet,
	pattern: "/cluster/health",
	access:  read,
	summary: "Show whether each type can be served, and the readiness and warnings of each node",
	status:  200,
	reply:   HealthView{},
	handle:  (*Server).clusterHealth,
}}

func (s *Server) clusterHealth(c *call) error {
	v := s.node.Health(c.r.Context())
	v.Types, v.Nodes, v.Silent = orEmpty(v.Types), orEmpty(v.Nodes), orEmpty(v.Silent)
	for i := range v.Nodes {
		n := &v.Nodes[i]
		n.WaitsFor, n.Warnings = orEmpty(n.WaitsFor), orEmpty(n.Warnings)
	}
	return c.json(http.StatusOK, v)
}
