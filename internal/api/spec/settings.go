package spec

import (
	"cmp"
	"fmt"
	"strings"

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
	// Differences are the keys that the cluster does not store, and on which the files of running nodes disagree.
	Differences []FileKeyView `json:"differences,omitempty"`
	// Silent are the nodes whose files were not compared, because they do not answer.
	Silent []sharding.NodeID `json:"silent,omitempty"`
}

// FileKeyView is a key whose effect depends on which node leads, or owns a shard.
type FileKeyView struct {
	Name   string      `json:"name"`
	Values []FiledView `json:"values"` // public keys are shown as fingerprints
}

// Warning names each value, and some of the nodes that have it.
func (d FileKeyView) Warning() string {
	const most = 5
	var values []string
	nodes := map[string][]string{}
	for _, v := range d.Values {
		if nodes[v.Value] == nil {
			values = append(values, v.Value)
		}
		nodes[v.Value] = append(nodes[v.Value], string(v.Node))
	}
	for i, value := range values {
		names := nodes[value]
		if len(names) > most {
			names = append(names[:most], "…")
		}
		values[i] = cmp.Or(value, "none") + " on " + strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s differs between nodes (%s): set the same value in each node.toml, and reload or restart "+
		"those that change", d.Name, strings.Join(values, "; "))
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
