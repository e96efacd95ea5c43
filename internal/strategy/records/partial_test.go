package records

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	inputs "github.com/droverhq/drover/internal/simulator/sample"
	"github.com/droverhq/drover/strategies"
)

// A module in Go has another image if its host knows declarations. Records of both kinds of host replay exactly.
func TestReplayWithAndWithoutDeclarations(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles a Go module")
	}
	rt := runtime(t, host.Compiler)
	wasm, _, _ := strategies.Builtin("leastshard")
	keep := &roundTrip{t: t}
	for _, option := range []host.StrategyOption{host.WithName("new"), host.WithoutDeclaration()} {
		s, err := rt.Load(t.Context(), wasm, host.Limits{Budget: replayBudget}, nil, host.WithRecorder(keep), option)
		require.NoError(t, err)
		in := inputs.Input(10, 100_000, func(i int) int { return i % 9 })
		for range 2 {
			require.NoError(t, s.Rebalance(t.Context(), in).Err)
		}
	}
	p := NewReplayer(rt, func(host.Digest) ([]byte, error) { return wasm, nil })
	for i, rec := range keep.recs {
		require.Equal(t, i == 1, rec.Partial)
		got, err := p.Replay(t.Context(), rec)
		require.NoError(t, err)
		require.Equal(t, Replayed{Outcome: Same}, got, i)
	}
}
