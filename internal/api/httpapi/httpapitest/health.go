package httpapitest

import (
	"context"

	"github.com/droverhq/drover/internal/api/httpapi"
)

// Health implements httpapi.HealthReporter.
func (n *Node) Health(context.Context) httpapi.HealthView {
	return httpapi.HealthView{
		Types: []httpapi.TypeHealthView{{Type: "counter", Hosts: 2}},
		Nodes: []httpapi.NodeReadinessView{{Node: "a"}, {Node: "b"}},
	}
}
