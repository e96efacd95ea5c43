package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// docs/strategies/abi.md shows what its commands print, about the strategy that is written by hand.
func TestContractPage(t *testing.T) {
	root := filepath.Join("..", "..")
	page, err := os.ReadFile(filepath.Join(root, "docs", "strategies", "abi.md"))
	require.NoError(t, err)
	module, err := os.ReadFile(filepath.Join(root, "plugins-examples", "wat", "round-robin.wasm"))
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "round-robin.wasm"), module, 0o600))
	// TestStrategiesInOtherLanguages builds the module, where wabt is installed.
	built := strings.Replace(string(page), "$ wat2wasm -o round-robin.wasm round-robin.wat\n", "", 1)
	files, commands := runPage(t, built, dir)
	assert.Equal(t, []string{"cluster.json"}, files)
	assert.Equal(t, 2, commands)
}
