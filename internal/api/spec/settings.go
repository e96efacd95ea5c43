package spec

import (
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Settings is GET /cluster/settings.
var Settings = declare[None, SettingsView](Route{
	Method: "GET", Pattern: "/cluster/settings", Access: Read,
	Summary:  "List the cluster-wide settings and the nodes whose files differ",
	Problems: []problem.Kind{problem.Unavailable},
})

// Set is POST /cluster/settings/{name}.
var Set = declare[SetRequest, None](Route{
	Method: "POST", Pattern: "/cluster/settings/{name}", Access: Admin, Status: 204,
	Audit:    "cluster.set",
	Summary:  "Change a cluster-wide setting",
	Query:    []Param{{Name: "value", Doc: "as in node.toml, such as 10s", Required: true}},
	Problems: operating(),
})

// SetRequest changes a setting.
type SetRequest struct {
	Name  string `path:"name"`
	Value string `query:"value"`
}

// SettingsView is GET /cluster/settings.
type SettingsView struct {
	Settings []SettingView `json:"settings"`
}

// SettingView is a setting that holds for the whole cluster.
type SettingView struct {
	Name  string      `json:"name"`
	Value string      `json:"value"`
	Drift []FiledView `json:"drift"` // nodes whose files have another value, by name
}

// FiledView is what a node's file says.
type FiledView struct {
	Node  sharding.NodeID `json:"node"`
	Value string          `json:"value"`
}
