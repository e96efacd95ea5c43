package runner

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies"
)

func TestWarningNearALimit(t *testing.T) {
	spec := protocol.StrategySpec{Fuel: 1000, Memory: 10 * host.PageBytes, Budget: 100}
	ask := &coordinator.AskStrategy{Spec: spec, Op: pluginapi.OpRebalance, Input: input(3)}
	for name, c := range map[string]struct {
		call  host.CallFigures
		times int
		limit string
	}{
		"below all":     {host.CallFigures{Fuel: 699, Pages: 6, Elapsed: 69 * time.Millisecond}, slowCalls, ""},
		"fuel":          {host.CallFigures{Fuel: 700}, 1, "fuel"},
		"memory":        {host.CallFigures{Pages: 7}, 1, "memory"},
		"a few pauses":  {host.CallFigures{Elapsed: time.Second}, slowCalls / 2, ""},
		"mostly slow":   {host.CallFigures{Elapsed: 71 * time.Millisecond}, slowCalls, "budget"},
		"fuel not told": {host.CallFigures{Fuel: -1, Verdict: host.VerdictFuel}, 1, "fuel"},
	} {
		var st typeStats
		for range slowCalls {
			st.add(host.CallFigures{})
		}
		warnings := 0
		for range c.times {
			st.add(c.call)
			begins := st.checkUse(ask, c.call)
			if begins {
				warnings++
			}
		}
		assert.Equal(t, min(len(c.limit), 1), warnings, name)
		assert.Contains(t, st.warning, c.limit, name)
	}
}

func TestBalancedMaySpendItsDefaultFuel(t *testing.T) {
	wasm, _, _ := strategies.Builtin("balanced")
	ask := &coordinator.AskStrategy{Spec: specOf(wasm), Op: pluginapi.OpRebalance, Input: input(3)}
	ask.Spec.Fuel = 0
	assert.Empty(t, nearLimit(ask, host.CallFigures{Fuel: 44_000_000}))
	ask.Spec.Fuel = 50_000_000
	assert.NotEmpty(t, nearLimit(ask, host.CallFigures{Fuel: 44_000_000}))
}

// The finding belongs to the active strategy with its limits, so raising them ends it.
func TestNearLimitEndsWithAChange(t *testing.T) {
	b := newBench(t)
	wasm := fixture(t, "attack/well-behaved")
	_, err := b.store.Put(wasm)
	require.NoError(t, err)
	ask := coordinator.AskStrategy{Type: "t", Spec: specOf(wasm), Op: pluginapi.OpRebalance, Input: input(12)}
	_, d := b.answer(ask)
	ask.Spec.Fuel = uint64(d.Calls()[0].Fuel) * 5 / 4
	b.Prepare("t", ask.Spec)
	b.answer(ask)
	assert.Len(t, b.NearLimit("t", protocol.FindingPolicy{}), 1)
	assert.Empty(t, b.NearLimit("t", protocol.FindingPolicy{Allow: []string{"near-limit"}}))
	ask.Spec.Fuel *= 2
	b.Prepare("t", ask.Spec)
	assert.Empty(t, b.NearLimit("t", protocol.FindingPolicy{}))
}

// A plan must see a built-in strategy run out of fuel as soon as its type grows, however many calls came before.
func TestTrialAppliesLimitsToBuiltins(t *testing.T) {
	b := newBench(t)
	wasm, _, _ := strategies.Builtin("leastshard")
	trial := b.NewTrial(t.Context())
	defer func() { require.NoError(t, trial.Close()) }()
	ask := coordinator.AskStrategy{Type: "t", Spec: specOf(wasm), Op: pluginapi.OpRebalance, Input: input(3)}
	ask.Spec.Fuel = 2_000_000
	for range 10 {
		reply, err := trial.Call(ask)
		require.NoError(t, err)
		require.Nil(t, reply.Failure)
	}
	assert.Empty(t, trial.NearLimit("t"))
	ask.Input.Owners = make([]uint32, 100_000)
	for range 3 {
		reply, err := trial.Call(ask)
		require.NoError(t, err)
		require.NotNil(t, reply.Failure)
		assert.Equal(t, "fuel", reply.Failure.Verdict)
	}
}
