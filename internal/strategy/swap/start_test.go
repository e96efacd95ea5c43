package swap

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/strategies"
)

// A key of [type.config] that the strategy does not know is most likely misspelt: the start says so, and goes on.
func TestMisspeltConfig(t *testing.T) {
	t.Parallel()
	cfg := file("builtin:leastshard")
	cfg.Types[0].Config = map[string]any{"threshold": int64(2)}
	a := newTown(t).add("a", cfg)
	assert.NotZero(t, a.now().Spec.Digest)
	assert.False(t, a.log.contains("strategy warning"))

	cfg.Types[0].Config["treshold"] = int64(2)
	b := newTown(t).add("a", cfg)
	for _, text := range []string{"level=WARN", "treshold", "type=ledger", "strategy=builtin:leastshard"} {
		assert.True(t, b.log.contains(text), text)
	}
	assert.True(t, b.log.contains("rule=config-unknown-key"))
}

// A swap inherits settings that were written for the previous strategy, so it does not warn about them.
func TestInheritedConfig(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	t.Parallel()
	cfg := file("builtin:leastshard")
	cfg.Types[0].Config = map[string]any{"threshold": int64(2)}
	a := newTown(t).add("a", cfg)
	wasm, _, _ := strategies.Builtin("hash")
	_, warnings, err := a.Swap(t.Context(), Request{Type: "ledger", Module: wasm, Shadow: true})
	require.NoError(t, err)
	assert.Empty(t, warnings)
	assert.False(t, a.log.contains("strategy warning"))
}

// The start warns of a capacity that the strategy says it ignores.
func TestIgnoredCapacity(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	t.Parallel()
	module, err := filepath.Abs("../../../plugins-examples/c/zone-spread.wasm")
	require.NoError(t, err)
	for _, c := range []struct {
		strategy string
		capacity int
		warns    bool
	}{
		{"builtin:leastshard", 200, true}, {"builtin:rendezvous", 200, false},
		{module, 200, true}, {module, 100, false},
	} {
		cfg := file(c.strategy)
		cfg.Capacity = c.capacity
		assert.Equal(t, c.warns, newTown(t).add("a", cfg).log.contains("ignores capacity"), "%+v", c)
	}
}

// What reaches the strategy is core deterministic CBOR, with floats of 64 bits: so all nodes give it the same bytes.
func TestConfigIsDeterministic(t *testing.T) {
	t.Parallel()
	cfg := file("builtin:hash")
	cfg.Types[0].Config = map[string]any{"b": 0.5, "a": int64(1)}
	spec, err := specOf(cfg.Types[0])
	require.NoError(t, err)
	assert.EqualValues(t, []byte{0xa2, 0x61, 'a', 1, 0x61, 'b', 0xfb, 0x3f, 0xe0, 0, 0, 0, 0, 0, 0}, spec.Config)
	cfg.Types[0].Config = nil
	spec, err = specOf(cfg.Types[0])
	require.NoError(t, err)
	assert.Nil(t, spec.Config)
}
