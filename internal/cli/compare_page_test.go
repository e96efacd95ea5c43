package cli

import (
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/pagetest"
)

var updateCompare = flag.Bool("update-compare", false, "rewrite the output and picture of docs/strategies/compare.md")

// docs/strategies/compare.md shows what its command prints and draws.
func TestComparePage(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	docs, err := filepath.Abs(filepath.Join("..", "..", "docs", "strategies"))
	require.NoError(t, err)
	page, err := os.ReadFile(filepath.Join(docs, "compare.md"))
	require.NoError(t, err)
	steps := pagetest.Steps(string(page))
	require.Len(t, steps, 1)
	t.Chdir(t.TempDir())
	out, _ := drover(t, 0, strings.Fields(steps[0].Line)[1:]...)
	drawn, err := os.ReadFile("compare.svg")
	require.NoError(t, err)
	if *updateCompare {
		page = []byte(strings.Replace(string(page), steps[0].Prints, out, 1))
		require.NoError(t, os.WriteFile(filepath.Join(docs, "compare.md"), page, 0o644))
		require.NoError(t, os.WriteFile(filepath.Join(docs, "compare.svg"), drawn, 0o644))
		return
	}
	const stale = "out of date: go test ./internal/cli -run TestComparePage -update-compare"
	assert.Equal(t, out, steps[0].Prints, stale)
	shown, err := os.ReadFile(filepath.Join(docs, "compare.svg"))
	require.NoError(t, err)
	assert.True(t, string(drawn) == string(shown), "compare.svg is "+stale)
}

// docs/strategies/traces.md shows what its command prints.
func TestTracesPage(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "strategies", "traces.md"))
	require.NoError(t, err)
	_, commands := runPage(t, string(page), t.TempDir())
	require.Equal(t, 1, commands)
}

// The example scenarios of docs/strategies/simulate.md hold.
func TestOverloadScenarios(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	docs := filepath.Join("..", "..", "docs", "strategies")
	drover(t, 0, "strategy", "test", "builtin:balanced", filepath.Join(docs, "overload.toml"))
	out, _ := drover(t, 0, "strategy", "compare", "builtin:leastshard", "builtin:balanced", "--json",
		"--scenarios", filepath.Join(docs, "overload.toml"))
	var ranked struct {
		Strategies []struct{ Strategy string }
		Why        string
	}
	require.NoError(t, json.Unmarshal([]byte(out), &ranked))
	assert.Equal(t, "builtin:balanced", ranked.Strategies[0].Strategy, "it has the higher throughput and the lower p99")
	assert.NotEmpty(t, ranked.Why)
}
