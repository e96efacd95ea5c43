package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/pluginapi"
)

func TestConfigCheckComparesAPolicyWithItsType(t *testing.T) {
	wasm, err := os.ReadFile("../strategy/swap/testdata/terms.wasm")
	require.NoError(t, err)
	terms := pluginapi.AppendTerms(nil, &pluginapi.Terms{List: []pluginapi.Term{
		{Kind: pluginapi.TermRequire, Nodes: []uint64{1}},
		{Kind: pluginapi.TermBalance, Of: "cost", Nodes: []uint64{1}},
	}})
	copy(wasm[bytes.Index(wasm, []byte("????")):], append([]byte{byte(len(terms))}, terms...))
	c, entry := config.Default(), config.DefaultType()
	c.DataDir = t.TempDir()
	entry.Name, entry.Entity, entry.Persistence = "cart", "kv", config.PersistEmbedded
	entry.Strategy = filepath.Join(t.TempDir(), "mine.wasm")
	require.NoError(t, os.WriteFile(entry.Strategy, wasm, 0o600))
	c.Types = []config.Type{entry}

	_, err = checkNamed(t.Context(), c)
	assert.ErrorContains(t, err, `load.metrics = ["cost"]`)
	assert.ErrorContains(t, err, "standby = 0")

	c.Types[0].Load.Metrics, c.Types[0].Standby = []string{"cost"}, 0
	_, err = checkNamed(t.Context(), c)
	require.NoError(t, err)

	c.Types[0].Standby = 1
	require.NoError(t, os.Mkdir(filepath.Join(c.DataDir, "kinds"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(c.DataDir, "kinds", "cart"), []byte("kv\n"), 0o600))
	warnings, err := checkNamed(t.Context(), c)
	require.NoError(t, err, "the node has stored the type, and would start")
	assert.Regexp(t, "standby = 0", warnings)
}
