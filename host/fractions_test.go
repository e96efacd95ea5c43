package host_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/pluginapi"
	examples "github.com/droverhq/drover/plugins-examples"
	"github.com/droverhq/drover/strategies"
)

// unevenFractions returns two nodes with six shards each, which cost 0.4 on one and 0.02 on the other. The second
// input has only the whole numbers.
func unevenFractions(metric string) (exact, whole *pluginapi.Snapshot) {
	whole = cluster(2, 12)
	whole.Owners = slices.Concat(slices.Repeat([]uint32{0}, 6), slices.Repeat([]uint32{1}, 6))
	whole.Load.Metrics = []pluginapi.ShardMetric{{Name: metric, Values: make([]uint32, 12)}}
	exact = new(*whole)
	exact.Load.Metrics = []pluginapi.ShardMetric{{
		Name: metric, Values: make([]uint32, 12), Scale: 1,
		Scaled: slices.Concat(slices.Repeat([]uint32{400_000}, 6), slices.Repeat([]uint32{20_000}, 6)),
	}}
	return exact, whole
}

// requireFractionsCount checks that only the fractions cause moves, and that both records replay.
func requireFractionsCount(t *testing.T, s *host.Strategy, metric string) {
	exact, whole := unevenFractions(metric)
	for in, moves := range map[*pluginapi.Snapshot]bool{exact: true, whole: false} {
		got := s.Call(t.Context(), pluginapi.OpRebalance, in, nil, 0)
		require.NoError(t, got.Err)
		require.Equal(t, moves, len(got.Plan.Moves) > 0, got.Plan.Reason)
		again, err := s.Replay(t.Context(), got.Record.Input, 0)
		require.NoError(t, err)
		require.Equal(t, []any{got.Record.Output, got.Record.Fuel}, []any{again.Record.Output, again.Record.Fuel})
	}
}

func configured(t *testing.T, wasm []byte, config map[string]any) *host.Strategy {
	module, err := runtimeFor(t, host.Compiler).Compile(t.Context(), wasm, host.Limits{})
	require.NoError(t, err)
	s, err := module.Prepare(t.Context(), policyConfig(t, config))
	require.NoError(t, err)
	return s
}

func TestPoliciesSeeFractions(t *testing.T) {
	eachLanguage(t, func(t *testing.T, l examples.Language) {
		for _, name := range []string{"metric", "slicer"} { // the second has a price
			requireFractionsCount(t, configured(t, buildPolicies(t, l), map[string]any{"policy": name}), "tick_us")
		}
	})
}

func TestOnlyAModuleThatAsksGetsFractions(t *testing.T) {
	config := map[string]any{"traffic": "cost"}
	wasm, _, _ := strategies.Builtin("balanced")
	asks := configured(t, wasm, config)
	requireFractionsCount(t, asks, "cost")

	exact, whole := unevenFractions("cost")
	withFractions := asks.Call(t.Context(), pluginapi.OpRebalance, exact, nil, 0).Record
	old := configured(t, released(t, "testdata/released/balanced-d4e8d93.wasm.gz"), config)
	want := old.Call(t.Context(), pluginapi.OpRebalance, whole, nil, 0).Record
	got := old.Call(t.Context(), pluginapi.OpRebalance, exact, nil, 0).Record
	require.Equal(t, want.Input, got.Input)
	require.True(t, exact.Load.HasFractions(), "the caller's input is unchanged")

	require.Equal(t, whole, old.Visible(exact))
	require.Same(t, exact, asks.Visible(exact))

	replayed, err := old.Replay(t.Context(), withFractions.Input, 0)
	require.NoError(t, err)
	require.Equal(t, []any{want.Output, want.Fuel}, []any{replayed.Record.Output, replayed.Record.Fuel})
}
