package host_test

import (
	"flag"
	"math"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/simulator/answers"
	"github.com/droverhq/drover/internal/testkit/policies"
	"github.com/droverhq/drover/pluginapi"
	examples "github.com/droverhq/drover/plugins-examples"
)

// For arm64, add GOARCH=arm64 and -exec qemu-aarch64-static.
var policyCalls = flag.Int("policy.calls", 600, "calls that TestPoliciesAgree compares in each language")

var policyMetrics = []string{"cpu_us", "heap_kb", "players", "tick_us"}

// policyInput draws an input with all that the policies read. Some figures are unknown, 0 or huge, or all missing.
func policyInput(r *rand.Rand) (*pluginapi.Snapshot, []uint32) {
	s, shards := answers.Random(r)
	if r.IntN(4) > 0 {
		answers.AddState(r, s)
	}
	s.Stoppable, s.MaxShards = r.IntN(2) == 0, uint64(r.IntN(2)*r.IntN(len(s.Owners)+1))
	for n := range s.Nodes {
		s.Nodes[n].Roles = [][]string{nil, nil, {"spot"}, {"canary"}, {"no-gpu"}, {"himem", "spot"}}[r.IntN(6)]
		s.Nodes[n].Weight = []uint64{s.Nodes[n].Weight, 100, 100, 0}[r.IntN(4)]
		s.Nodes[n].Tags = []pluginapi.Tag{
			{Key: "gpus", Value: []string{"0", "1", "12"}[r.IntN(3)]}, {Key: "region", Value: "eu"},
		}[:r.IntN(3)]
	}
	column := func() []uint32 {
		values, scale := make([]uint32, len(s.Owners)), math.Pow(10, float64(r.IntN(9)-1))
		for i := range values {
			values[i] = uint32(scale * r.ExpFloat64() * r.Float64())
		}
		if len(values) > 0 && r.IntN(4) == 0 {
			values[r.IntN(len(values))] = pluginapi.UnknownLoad - r.Uint32N(2)
		}
		if r.IntN(12) == 0 {
			return slices.Repeat([]uint32{pluginapi.UnknownLoad}, len(values))
		}
		return values
	}
	if len(s.Load.Bytes) > 0 && r.IntN(4) == 0 {
		s.Load.Bytes[r.IntN(len(s.Owners))] = []uint64{pluginapi.UnknownBytes, 1 << 60}[r.IntN(2)]
	}
	if len(s.Owners) > 0 && r.IntN(8) > 0 {
		s.Load.RateSlow = column()
		for _, name := range policyMetrics {
			s.Load.Metrics = append(s.Load.Metrics, pluginapi.ShardMetric{Name: name, Values: column()})
		}
		for k := 0; s.Seed%2 == 1 && k < len(policyMetrics); k++ { // they differ, to show which a language reads
			m := &s.Load.Metrics[k]
			m.Scaled, m.Scale = s.Load.Metrics[(k+1)%len(policyMetrics)].Values, 10_000
		}
	}
	return s, shards
}

// breachingCluster has more breaches than a call has steps for. Most nodes are over their limits, and some are empty.
func breachingCluster() *pluginapi.Snapshot {
	s := realCluster(100, 9, policyMetrics...)
	for n := 0; n < len(s.Nodes); n += 7 {
		s.Nodes[n].Roles = []string{"no-gpu"}
	}
	players := slices.Repeat([]uint32{1 << 20}, len(s.Owners))
	players[0], s.Seed = pluginapi.UnknownLoad, 54_321
	s.Load.Metrics[slices.Index(policyMetrics, "players")].Values = players
	return s
}

// lopsidedCluster has only one node's shards among those that a call lists first.
func lopsidedCluster() *pluginapi.Snapshot {
	s := realCluster(100, 9, policyMetrics...)
	s.Seed, s.Standby, s.Standby2, s.Nodes[0].Roles = 0, nil, nil, []string{"spot"}
	for shard := range s.Owners {
		s.Owners[shard] = uint32(min(shard/8000, 5))
	}
	return s
}

// orphan takes the owners from as many shards as one allocation has, and returns those shards.
func orphan(s *pluginapi.Snapshot) (shards []uint32) {
	for i := range uint32(scheduler.ShardsPerCallOn(len(s.Nodes))) {
		shard := 1 + 97*i
		s.Owners[shard], s.Standby[shard], s.Standby2[shard] = pluginapi.NoOwner, pluginapi.NoOwner, pluginapi.NoOwner
		shards = append(shards, shard)
	}
	return shards
}

func policyConfig(t *testing.T, table map[string]any) pluginapi.Config {
	config, err := pluginapi.NewConfig(table)
	require.NoError(t, err)
	return config
}

var policySources = map[string]string{
	"go": "../internal/testkit/policies/policies.go", "rust": "testdata/policies/lib.rs",
	"c": "testdata/policies/strategy.c", "cpp": "testdata/policies/strategy.c",
	"assemblyscript": "testdata/policies/strategy.ts",
}

// builtPolicies has the module of each language. Building and compiling one takes longer than most of its tests.
var builtPolicies = map[string][]byte{}

func buildPolicies(t *testing.T, l examples.Language) []byte {
	if builtPolicies[l.Name] != nil {
		return builtPolicies[l.Name]
	}
	files, err := l.Project("mine", "drover")
	require.NoError(t, err)
	source, err := os.ReadFile(policySources[l.Name])
	require.NoError(t, err)
	files[l.Source] = strings.Replace(string(source), "package policies", "package strategy", 1)
	wasm := buildProject(t, files)
	_, err = runtimeFor(t, host.Compiler).Compile(t.Context(), wasm, host.Limits{}) // never closed, so its code stays
	require.NoError(t, err)
	builtPolicies[l.Name] = wasm
	return wasm
}

// In each language, a policy has the terms, decisions and goals of the native one in Go.
func TestPoliciesAgree(t *testing.T) {
	eachLanguage(t, func(t *testing.T, l examples.Language) {
		limits := host.Limits{Budget: time.Minute, Fuel: 1e9} // "mixed" needs more than the default
		module, err := runtimeFor(t, host.Compiler).Compile(t.Context(), buildPolicies(t, l), limits)
		require.NoError(t, err)
		defer func() { require.NoError(t, module.Close(t.Context())) }()
		r, names := rand.New(rand.NewPCG(4, 0)), append(policies.Names(), "mixed")
		for k, name := range slices.Concat(names, names) {
			table := map[string]any{"policy": name}
			if k >= len(names) {
				table["tolerance"], table["percent"], table["max_moves"], table["max_moves_share"] = 20, 0, 7, 0.03
			}
			native, err := host.NewNative("policies", policies.Strategy{}, policyConfig(t, table))
			require.NoError(t, err)
			s, err := module.Prepare(t.Context(), policyConfig(t, table))
			require.NoError(t, err)
			for i := range *policyCalls/(3*2*len(names)) + 1 {
				in, shards := policyInput(r)
				require.Equal(t, allAnswers(t, native, in, shards), allAnswers(t, s, in, shards), "%v, %d", table, i)
			}
			if k < len(names) && slices.Contains([]string{"metric", "both", "four", "apart", "lease", "video"}, name) {
				in := realCluster(100, 9, policyMetrics...) // at this size, the steps run out
				require.Equal(t, allAnswers(t, native, in, nil), allAnswers(t, s, in, nil), name)
				shards := orphan(in)
				require.Equal(t, allAnswers(t, native, in, shards), allAnswers(t, s, in, shards), name)
			}
			if k < len(names) && slices.Contains([]string{"gpu", "rooms", "tiers", "mixed"}, name) {
				in := breachingCluster()
				shards := orphan(in)
				require.Equal(t, allAnswers(t, native, in, shards), allAnswers(t, s, in, shards), name)
				for n := range in.Nodes {
					in.Nodes[n].Roles = []string{"no-gpu"}
				}
				require.Equal(t, allAnswers(t, native, in, nil), allAnswers(t, s, in, nil), name)
			}
			if k < len(names) && slices.Contains([]string{"spot", "apart", "gpu", "slicer", "mixed"}, name) {
				in := lopsidedCluster()
				require.Equal(t, allAnswers(t, native, in, nil), allAnswers(t, s, in, nil), name)
			}
			for i := 0; name == "mixed" && i < 5+*policyCalls/100; i++ {
				in, shards := policyInput(r) // with as much traffic as the limits allow, which makes them peers
				each := 5_000_000 * len(in.Candidates) / max(len(in.Owners), 1)
				in.Load.RateSlow = slices.Repeat([]uint32{uint32(each)}, len(in.Owners))
				for n := range in.Nodes {
					in.Nodes[n].Roles = nil
				}
				require.Equal(t, allAnswers(t, native, in, shards), allAnswers(t, s, in, shards), "%v, %d", table, i)
			}
			describesAlike(t, native, s)
			require.NoError(t, s.Close(t.Context()))
		}
		for _, table := range []map[string]any{
			{"policy": 1}, {"percent": "x"}, {"tolerance": 51}, {"policy": "canary", "percent": 101}, {"max_moves": -1},
			{"policy": "misspelt"},
		} {
			_, err := module.Prepare(t.Context(), policyConfig(t, table))
			verdict, _ := host.VerdictOf(err)
			require.Equal(t, host.VerdictRefused, verdict, "%v: %v", table, err)
		}
	})
}

// The manual's first example builds, and its ways to read a tag are those that TestPoliciesAgree compiles.
func TestPolicyManualCompiles(t *testing.T) {
	page, err := os.ReadFile("../docs/strategies/policies.md")
	require.NoError(t, err)
	rows := regexp.MustCompile(`(?m)^\| .*(n\.Tag|ParseUint).*`).FindAllString(string(page), -1)
	require.Len(t, rows, 2)
	for _, row := range rows {
		for k, cell := range strings.Split(row, " | ") {
			source, err := os.ReadFile(policySources[[]string{"go", "rust", "c", "assemblyscript"}[k]])
			require.NoError(t, err)
			for _, code := range regexp.MustCompile("`(.*?)`").FindAllStringSubmatch(cell, -1) {
				require.Contains(t, string(source), strings.ReplaceAll(code[1], `\|`, "|"))
			}
		}
	}
	eachLanguage(t, func(t *testing.T, l examples.Language) {
		if l.Name == "go" {
			files, err := l.Project("mine", "drover")
			require.NoError(t, err)
			files[l.Source] = regexp.MustCompile("(?s)```go\n(.*?)```").FindStringSubmatch(string(page))[1]
			buildProject(t, files)
		}
	})
}

func allAnswers(t *testing.T, s *host.Strategy, in *pluginapi.Snapshot, shards []uint32) []any {
	goal, err := s.Goal(t.Context(), in)
	require.NoError(t, err)
	plan, homes := s.Rebalance(t.Context(), in), s.Allocate(t.Context(), in, shards)
	require.NoError(t, plan.Err)
	require.NoError(t, homes.Err)
	terms, err := s.Terms(t.Context(), in)
	require.NoError(t, err)
	require.NotNil(t, terms)
	return []any{goal, plan.Plan, homes.Homes, terms}
}

// manualPolicies are those whose fuel docs/strategies/policies.md lists.
var manualPolicies = []string{"metric", "both", "apart", "four", "zones"}

func TestPoliciesFitTheDefaultFuel(t *testing.T) {
	eachLanguage(t, func(t *testing.T, l examples.Language) {
		wasm := buildPolicies(t, l)
		for _, name := range manualPolicies {
			config := policyConfig(t, map[string]any{"policy": name})
			s, err := runtimeFor(t, host.Compiler).Load(t.Context(), wasm, host.Limits{Budget: time.Minute}, config)
			require.NoError(t, err)
			for _, nodes := range []int{100, 4096} {
				in := realCluster(nodes, nodes/11, policyMetrics...)
				_, err := s.Goal(t.Context(), in)
				require.NoError(t, err, name)
				rebalance := fuelPercent(t, s, pluginapi.OpRebalance, in, nil)
				t.Logf("%s, %d nodes: %d%% of the fuel, and %d%% to allocate", name, nodes, rebalance,
					fuelPercent(t, s, pluginapi.OpAllocate, in, orphan(in)))
			}
			require.NoError(t, s.Close(t.Context()))
		}
		config := policyConfig(t, map[string]any{"policy": "rooms"})
		s, err := runtimeFor(t, host.Compiler).Load(t.Context(), wasm, host.Limits{Budget: time.Minute}, config)
		require.NoError(t, err)
		in := realCluster(4096, 4096/11) // without its metrics, so the limit divides the shards
		t.Logf("rooms, without figures: %d%% of the fuel, and %d%% to allocate",
			fuelPercent(t, s, pluginapi.OpRebalance, in, nil), fuelPercent(t, s, pluginapi.OpAllocate, in, orphan(in)))
		require.NoError(t, s.Close(t.Context()))
	})
}

func fuelPercent(t *testing.T, s *host.Strategy, op pluginapi.Op, in *pluginapi.Snapshot, shards []uint32) int64 {
	res := s.Call(t.Context(), op, in, shards, 0)
	require.NoError(t, res.Err)
	return 100 * *res.Record.Fuel / res.Record.FuelLimit
}

func describesAlike(t *testing.T, a, b *host.Strategy) {
	keys := func(s *host.Strategy) (all []pluginapi.ConfigKey) {
		d, err := s.Describe(t.Context())
		require.NoError(t, err)
		require.Equal(t, "policies", d.Name)
		require.False(t, d.IgnoresCapacity)
		// Native defaults have not been through the encoding.
		encoded, err := pluginapi.AppendDescription(nil, &d)
		require.NoError(t, err)
		d, err = pluginapi.DecodeDescription(encoded)
		require.NoError(t, err)
		return d.Config
	}
	require.Equal(t, keys(a), keys(b))
}
