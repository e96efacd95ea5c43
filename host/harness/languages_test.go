package harness_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness"
	"github.com/droverhq/drover/pluginapi"
	loadaware "github.com/droverhq/drover/plugins-examples/load-aware"
	"github.com/droverhq/drover/plugins-examples/nearest"
	project "github.com/droverhq/drover/plugins-examples/project/go"
	zoneantiaffinity "github.com/droverhq/drover/plugins-examples/zone-anti-affinity"
)

// Every example passes the suite, in whatever language it is written; and those
// in Go decide as they do natively, also where floats come in.
func TestConformanceTakesTheExamples(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	files, err := filepath.Glob(filepath.Join("..", "..", "plugins-examples", "*", "*.wasm"))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	natives := map[string]pluginapi.Strategy{
		"load-aware": loadaware.Strategy{}, "nearest": nearest.Strategy{},
		"zone-anti-affinity": zoneantiaffinity.Strategy{},
	}
	for _, file := range files {
		name := filepath.Base(filepath.Dir(file))
		if name == "role-pinning" {
			continue // TestRolePinning
		}
		if name == "search" {
			continue // it is a part of policies, and no strategy by itself
		}
		t.Run(name, func(t *testing.T) {
			s := harness.Open(t, file)
			harness.Conformance(t, s)
			if impl, ok := natives[name]; ok {
				sameAnswers(t, s, harness.Native(t, name, impl))
			}
		})
	}
}

// The project that "drover strategy new" writes passes it too; internal/cli
// holds its other languages against this one.
func TestConformanceTakesANewProject(t *testing.T) {
	harness.Conformance(t, harness.Native(t, "my-strategy", project.Strategy{}), map[string]any{},
		map[string]any{"zone": "z1", "max_moves": 1000})
}

// sameAnswers asks both about the same clusters.
func sameAnswers(t *testing.T, module, native *harness.Strategy) {
	clusters, decided := harness.AnyCluster(), 0
	for i := range 200 {
		c := clusters.Example(i).Config("max_moves", 20).Config("zone", "z1").Config("most", 100)
		a, err := module.Rebalance(t.Context(), c)
		require.NoError(t, err)
		b, err := native.Rebalance(t.Context(), c)
		require.NoError(t, err)
		require.Equal(t, b.Moves, a.Moves, "%s", c)
		decided += len(a.Moves)
		a, err = module.Allocate(t.Context(), c, nil)
		require.NoError(t, err)
		b, err = native.Allocate(t.Context(), c, nil)
		require.NoError(t, err)
		require.Equal(t, b.Homes, a.Homes, "%s", c)
	}
	assert.Greater(t, decided, 50)
}
