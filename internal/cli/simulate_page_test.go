package cli

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// docs/strategies/simulate.md shows what its commands print and draw.
func TestSimulatePage(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	docs, err := filepath.Abs(filepath.Join("..", "..", "docs"))
	require.NoError(t, err)
	page, err := os.ReadFile(filepath.Join(docs, "strategies/simulate.md"))
	require.NoError(t, err)
	dir := t.TempDir()
	_, commands := runPage(t, string(page), dir)
	require.Equal(t, 6, commands)
	for _, name := range []string{"simulate.svg"} {
		drawn, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		shown, err := os.ReadFile(filepath.Join(docs, "strategies", name))
		require.NoError(t, err)
		assert.True(t, slices.Equal(drawn, shown), "docs/strategies/%s is out of date: regenerate it", name)
	}
}
