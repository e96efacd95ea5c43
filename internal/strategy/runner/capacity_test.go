package runner

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies"
)

// The leader warns once when capacities begin to differ under a strategy that says that it ignores them.
func TestCapacityWarning(t *testing.T) {
	b := newBench(t)
	var log strings.Builder
	b.cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	ignoring, err := os.ReadFile("../../../plugins-examples/c/zone-spread.wasm")
	require.NoError(t, err)
	silent := fixture(t, "attack/well-behaved")
	for i, step := range []struct {
		wasm     []byte
		weight   uint64
		warnings int // so far
	}{
		{ignoring, 100, 0}, {ignoring, 400, 1}, {ignoring, 400, 1}, // a larger node joins
		{silent, 400, 1}, {ignoring, 400, 2}, // a swap and a rollback
	} {
		_, err := b.store.Put(step.wasm)
		require.NoError(t, err)
		in := input(3)
		in.Nodes[1].Weight = step.weight
		out, _ := b.answer(coordinator.AskStrategy{Type: "t", Spec: specOf(step.wasm), Op: pluginapi.OpRebalance,
			Input: in})
		require.Nil(t, out.Failure)
		assert.Equal(t, step.warnings, strings.Count(log.String(), "the strategy ignores it"), "step %d", i)
	}
	assert.Contains(t, log.String(), "largest=node-001 largest_capacity=400")

	for name, want := range map[string]bool{"balanced": false, "hash": true, "leastshard": true, "rendezvous": false} {
		wasm, _, _ := strategies.Builtin(name)
		assert.Equal(t, want, ignoresCapacity(&loading{key: keyOf(specOf(wasm))}), name)
	}
}
