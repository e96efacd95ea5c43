package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// notColumns are the fields of a Snapshot that describe the call, the nodes or moves in progress, and not each shard.
const notColumns = "Type Revision Now Seed Candidates Busy Joining MaxMoves Fuel Memory Config Memo Stoppable"

// inputLists are the functions that go through a part of a strategy's input field by field, each with the fields that
// it leaves out on purpose.
var inputLists = []struct{ part, file, function, omits string }{
	{"Snapshot", "host/harness/lab/cluster.go", "copyOf", "Candidates Fuel Memory"}, // all are set for each call
	{"Snapshot", "host/harness/lab/text.go", "MarshalJSON", "Fuel Memory"},
	{"Snapshot", "host/harness/lab/reshard.go", "reshard", notColumns + " Nodes"}, // names sharding.MaxShards
	{"Snapshot", "internal/simulator/model/scale.go", "replicasOf", notColumns + " MaxShards Waiting Pinned Load"},

	{"ShardLoads", "pluginapi/reads.go", "NarrowShards", ""},
	{"ShardLoads", "host/harness/lab/cluster.go", "copyOf", ""},
	{"ShardLoads", "host/harness/lab/reshard.go", "divideLoads", ""},
	{"ShardLoads", "host/harness/lab/text.go", "MarshalJSON", ""},
	{"ShardLoads", "internal/simulator/model/scale.go", "mergeLoads", ""},
	{"ShardLoads", "host/harness/lab/model_cluster.go", "finish", ""},
	// The leader computes Age, so no workload or owner reports it. Metrics have code of their own.
	{"ShardLoads", "host/harness/lab/load.go", "begin", "Age"},
	{"ShardLoads", "host/harness/lab/model_input.go", "describe", "Age Metrics"},
	{"ShardLoads", "internal/simulator/model/load.go", "SetLoad", "Age"},
	{"ShardLoads", "internal/simulator/workload/recorded.go", "load", "Age"},
	{"ShardLoads", "internal/simulator/sample/sample.go", "Input", "Metrics"},

	{"Node", "pluginapi/reads.go", "copyNode", ""},
	{"Node", "host/harness/lab/text.go", "nodeTable", ""},
	{"Node", "internal/simulator/sample/sample.go", "Node", "Tags Metrics"},

	{"NodeLoad", "host/harness/lab/text.go", "figures", ""},
	{"NodeLoad", "host/harness/lab/model_input.go", "nodeLoad", "CPU Mem Depth Disk DiskFree"}, // see deriveUsage
	{"NodeLoad", "internal/simulator/sample/sample.go", "Node", ""},
}

// A field that one of these lists lacks is silently zero in simulations and plans, which then mislead.
func TestSimulatorAndModelKnowEveryFieldOfTheInput(t *testing.T) {
	for _, list := range inputLists {
		part := declaration(t, "pluginapi/snapshot.go", list.part).(*ast.TypeSpec).Type.(*ast.StructType)
		named := fieldsNamedIn(declaration(t, list.file, list.function))
		var missing []string
		for _, field := range part.Fields.List {
			for _, name := range field.Names {
				if name.IsExported() && !slices.Contains(named, name.Name) {
					missing = append(missing, name.Name)
				}
			}
		}
		assert.ElementsMatch(t, strings.Fields(list.omits), missing,
			"%s in %s must handle each field of pluginapi.%s, or inputLists must say that it omits it",
			list.function, list.file, list.part)
	}
}

// declaration returns the function, method or type of a name.
func declaration(t *testing.T, path, name string) (found ast.Node) {
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, path), nil, parser.SkipObjectResolution)
	require.NoError(t, err)
	for n := range ast.Preorder(file) {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if n.Name.Name == name {
				found = n
			}
		case *ast.TypeSpec:
			if n.Name.Name == name {
				found = n
			}
		}
	}
	require.NotNil(t, found, "%s has no %s", path, name)
	return found
}

// fieldsNamedIn returns the names that follow a dot, or are keys in a literal.
func fieldsNamedIn(function ast.Node) (names []string) {
	for n := range ast.Preorder(function) {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			names = append(names, n.Sel.Name)
		case *ast.KeyValueExpr:
			if key, ok := n.Key.(*ast.Ident); ok {
				names = append(names, key.Name)
			}
		}
	}
	return names
}
