package host_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/pluginapi"
	examples "github.com/droverhq/drover/plugins-examples"
)

// fullCluster has no room for a single move under a limit on players, or under worker.max_shards. Every third node has
// twice the load.
func fullCluster(nodes int) *pluginapi.Snapshot {
	s, r := realCluster(nodes, 0, policyMetrics...), rand.New(rand.NewPCG(2, 0))
	players, held := make([]uint32, len(s.Owners)), make([]uint64, nodes)
	for shard := range s.Owners {
		n := uint32(shard % nodes)
		s.Owners[shard], players[shard] = n, uint32(10_000*math.Exp(r.NormFloat64()/2))
		held[n] += uint64(players[shard])
		s.Load.RateSlow[shard] *= 1 + n%3/2
	}
	for n := range s.Nodes {
		s.Nodes[n].Weight = 10_000
	}
	for shard, n := range s.Owners {
		players[shard] = uint32(uint64(players[shard]) * uint64(1_128_000+n%7*4000) / held[n]) // 94 to 96 %
	}
	s.Load.Metrics[slices.Index(policyMetrics, "players")].Values = players // the others are the same as RateSlow
	s.Stoppable, s.MaxShards = true, uint64((len(s.Owners)+nodes-1)/nodes)
	return s
}

// docs/strategies/policies.md has these figures. The calls go on until some have looked for pairs.
func TestPoliciesFitTheDefaultFuelOnFullNodes(t *testing.T) {
	eachLanguage(t, func(t *testing.T, l examples.Language) {
		if l.Name != "go" && l.Name != "c" { // the other languages have the same search as C
			return
		}
		wasm, names := buildPolicies(t, l), append([]string{"rooms", "hard"}, manualPolicies...)
		if l.Name == "go" {
			names = append(names, "crowded")
		}
		for _, name := range names {
			config := policyConfig(t, map[string]any{"policy": name})
			s, err := runtimeFor(t, host.Compiler).Load(t.Context(), wasm, host.Limits{Budget: time.Minute}, config)
			require.NoError(t, err)
			for _, nodes := range []int{100, 4096} {
				in, most, moves := fullCluster(nodes), int64(0), 0
				for range 6 {
					res := s.Call(t.Context(), pluginapi.OpRebalance, in, nil, 0)
					require.NoError(t, res.Err, "%s, %d nodes", name, nodes)
					most, moves = max(most, 100**res.Record.Fuel/res.Record.FuelLimit), moves+len(res.Plan.Moves)
					in.Memo, in.Seed = res.Plan.Memo, in.Seed*31+7919
					for _, m := range res.Plan.Moves {
						in.Owners[m.Shard] = uint32(m.Target)
					}
				}
				_, err := s.Goal(t.Context(), in)
				require.NoError(t, err, "%s, %d nodes", name, nodes)
				require.True(t, moves > 0 || name == "zones", "%s, %d nodes", name, nodes) // its zones are full
				t.Logf("%s, %d nodes: %d%% of the fuel, %d moves", name, nodes, most, moves)
			}
			require.NoError(t, s.Close(t.Context()))
		}
	})
}

// The default fuel of a small cluster hardly grows with its shards, but a goal examines this many one by one.
func TestTheGoalOfOverfullNodesFitsTheDefaultFuel(t *testing.T) {
	eachLanguage(t, func(t *testing.T, l examples.Language) {
		if l.Name != "go" {
			return
		}
		const shards = 16_384
		config, in := policyConfig(t, map[string]any{"policy": "replicas"}), realCluster(3, 0, policyMetrics...)
		in.Owners, in.Standby, in.Standby2 = in.Owners[:shards], nil, nil
		in.Load = pluginapi.ShardLoads{Metrics: in.Load.Metrics}
		for k := range in.Load.Metrics {
			in.Load.Metrics[k].Values = in.Load.Metrics[k].Values[:shards]
		}
		wasm := buildPolicies(t, l)
		s, err := runtimeFor(t, host.Compiler).Load(t.Context(), wasm, host.Limits{Budget: time.Minute}, config)
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close(t.Context())) }()
		_, err = s.Goal(t.Context(), in)
		require.NoError(t, err)
		t.Logf("%d%% of the fuel to rebalance", fuelPercent(t, s, pluginapi.OpRebalance, in, nil))
	})
}
