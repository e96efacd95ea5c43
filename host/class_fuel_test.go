package host_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/pluginapi"
	examples "github.com/droverhq/drover/plugins-examples"
	"github.com/droverhq/drover/strategies"
)

// A small class of a named type sees nearly all numbers as pinned or, if it has few workers, as waiting.
func TestClassViewsFitTheDefaultFuel(t *testing.T) {
	check := func(t *testing.T, name string, wasm []byte, config pluginapi.Config) {
		s, err := runtimeFor(t, host.Compiler).Load(t.Context(), wasm, host.Limits{Budget: time.Minute}, config)
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close(t.Context())) }()
		for _, c := range []struct{ nodes, offered int }{{10, 10}, {100, 2}} {
			all := realCluster(c.nodes, 0, policyMetrics...)
			all.Candidates, all.Standby, all.Standby2, all.Joining = all.Candidates[:c.offered], nil, nil, nil
			all.Stoppable, all.Load = true, pluginapi.ShardLoads{Metrics: all.Load.Metrics, Age: all.Load.Age}
			in := decision.ClassView(all, func(i uint32) bool { return i%101 == 0 && all.IsCandidate(all.OwnerOf(i)) })
			_, err := s.Goal(t.Context(), in)
			assert.NoError(t, err, name)
			rebalance := fuelPercent(t, s, pluginapi.OpRebalance, in, nil)
			in.Owners[0] = pluginapi.NoOwner
			t.Logf("%s, %d pinned, %d waiting: %d%% of the fuel, and %d%% to allocate", name, len(in.Pinned),
				len(in.Waiting), rebalance, fuelPercent(t, s, pluginapi.OpAllocate, in, []uint32{0}))
		}
	}
	eachLanguage(t, func(t *testing.T, l examples.Language) {
		wasm := buildPolicies(t, l)
		for _, name := range []string{"rooms", "hard"} {
			check(t, name, wasm, policyConfig(t, map[string]any{"policy": name}))
		}
		for k := 0; l.Name == "go" && k < len(strategies.Names()); k++ {
			wasm, _, _ := strategies.Builtin(strategies.Names()[k])
			check(t, strategies.Names()[k], wasm, nil)
		}
	})
}
