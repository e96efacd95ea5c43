package search

import (
	"cmp"
	"flag"
	"math"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/testkit/policies"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
	project "github.com/droverhq/drover/plugins-examples/project/go"
)

var policySeeds = flag.Int("search.policies", 0, "histories for each policy; findings are then counted, not shrunk")

// The generated policy has no finding. The others may have five in 1,000 histories, so none in the few that CI plays.
func TestPoliciesHaveFewFindings(t *testing.T) {
	if testing.Short() {
		t.Skip("plays many histories")
	}
	check := func(name string, strategy pluginapi.Strategy, o Options, allowed int) {
		t.Run(name, func(t *testing.T) {
			findings := 0
			s := &searcher{ctx: t.Context(), strategy: lab.Native(name, strategy)}
			profiles, err := s.profiles(&o)
			require.NoError(t, err)
			for k := range uint64(cmp.Or(*policySeeds, 6)) {
				h, err := s.historyOf(*firstSeed+k, profiles, &o)
				require.NoError(t, err)
				out := s.play(h, nil)
				require.NoError(t, out.err)
				for _, hit := range out.hits {
					findings++
					t.Logf("seed %d: %s", *firstSeed+k, hit.Finding)
				}
			}
			require.LessOrEqual(t, findings, allowed)
		})
	}
	generated, err := scenario.Load("../../../host/testdata/policies/generated.toml")
	require.NoError(t, err)
	check("generated", project.Strategy{}, Options{Scenarios: generated}, 0)
	scenarios, err := scenario.Load("testdata/policies.toml")
	require.NoError(t, err)
	for _, name := range policies.Names() {
		config, err := pluginapi.NewConfig(map[string]any{"policy": name})
		require.NoError(t, err)
		var strategy pluginapi.Strategy = policies.Strategy{}
		if name == "even" || name == "tagged" {
			strategy = unweighted{}
		}
		check(name, strategy, Options{Config: config, Scenarios: scenarios}, *policySeeds/200)
	}
}

// bySize is the manual's example of a price.
type bySize struct{ policy.Strategy[bySize] }

func (bySize) Policy(*policy.Config) policy.Policy {
	price := func(s *pluginapi.Snapshot, shard uint32, _ int) uint64 {
		if s.Load.Bytes == nil || s.Load.Bytes[shard] == pluginapi.UnknownBytes {
			return 1 << 20
		}
		return s.Load.Bytes[shard]
	}
	return policy.Policy{Balance: []policy.Load{{Of: policy.Bytes}}, Budget: 1 << 30, Price: price}
}

// ingest has nodes that are large for one metric, and limited in another.
type ingest struct{ policy.Strategy[ingest] }

func (ingest) Policy(*policy.Config) policy.Policy {
	tag := func(n *pluginapi.Node, key string, def uint64) uint64 {
		text, _ := n.Tag(key)
		value, _ := strconv.ParseUint(text, 10, 64)
		return cmp.Or(value, def)
	}
	capacity := func(n *pluginapi.Node) uint64 { return tag(n, "cpus", 1) * n.Weight }
	most := func(n *pluginapi.Node) uint64 { return tag(n, "mem_mb", math.MaxUint64) }
	return policy.Policy{
		Balance: []policy.Load{{Of: "eps", Capacity: capacity}}, Limit: []policy.Limit{{Of: "heap_mb", Most: most}},
	}
}

func TestPoliciesMoveShardsStraightToTheirNodes(t *testing.T) {
	generated, err := scenario.Load("../../../plugins-examples/project/all/scenarios/strategy.toml")
	require.NoError(t, err)
	tagged, err := scenario.Parse("test", []byte(`
		nodes = [
			{ name = "w1", tags = { cpus = "2", mem_mb = "16000" } },
			{ name = "w2", tags = { cpus = "4", mem_mb = "16000" } },
			{ name = "w3", tags = { cpus = "6", mem_mb = "3300" } },
		]
		shards = 24
		op = "play"
		expect.cycles = false`))
	require.NoError(t, err)
	check := func(name string, strategy pluginapi.Strategy, o Options, seeds ...uint64) {
		t.Run(name, func(t *testing.T) {
			s := &searcher{ctx: t.Context(), strategy: lab.Native(name, strategy)}
			profiles, err := s.profiles(&o)
			require.NoError(t, err)
			for _, seed := range seeds {
				h, err := s.historyOf(seed, profiles, &o)
				require.NoError(t, err)
				out := s.play(h, nil)
				require.NoError(t, out.err)
				for _, hit := range out.hits {
					t.Errorf("seed %d: %s", seed, hit.Finding)
				}
			}
		})
	}
	check("price", bySize{}, Options{Scenarios: generated}, 12, 47, 68, 82, 215)
	check("ingest", ingest{}, Options{Scenarios: append(tagged, generated...)}, 7)
}

// A user who replaces the generated policy need not edit the generated scenarios.
func TestGeneratedScenariosHoldForAnyPolicy(t *testing.T) {
	scenarios, err := scenario.Load("../../../plugins-examples/project/all/scenarios/strategy.toml")
	require.NoError(t, err)
	check := func(strategy pluginapi.Strategy, name string) {
		config, err := pluginapi.NewConfig(map[string]any{"policy": name})
		require.NoError(t, err)
		for _, one := range scenarios {
			one.Cluster = one.Cluster.Configure(config)
			result, err := one.Run(t.Context(), lab.Native(name, strategy))
			require.NoError(t, err)
			require.Empty(t, result.Failures)
		}
	}
	for _, name := range policies.Names() {
		check(policies.Strategy{}, name)
	}
	check(misspelt{}, "no node has its role")
	check(crowded{}, "no node has room")
}

// unweighted says that it ignores capacity. A description follows the default configuration, which does not.
type unweighted struct{ policies.Strategy }

func (unweighted) Describe() pluginapi.Description {
	return pluginapi.Description{Name: "even", IgnoresCapacity: true}
}

type misspelt struct{ policy.Strategy[misspelt] }

func (misspelt) Policy(*policy.Config) policy.Policy {
	return policy.Policy{Require: []policy.Rule{{Nodes: func(n *pluginapi.Node) bool { return n.HasRole("gpuu") }}}}
}

func TestSummaryShowsUnplaceableShards(t *testing.T) {
	var summary string
	o := Options{Seed: 1, Histories: 2, OnGoal: func(text string) { summary = text }}
	_, err := Run(t.Context(), lab.Native("misspelt", misspelt{}), o)
	require.NoError(t, err)
	require.Contains(t, summary, "allowed no node for some shards in any of 2 histories")
	require.NotContains(t, summary, "% of the", "shards that stay where they are make no shares")
}

func TestSummaryShowsTheSharesOfAScenariosConfig(t *testing.T) {
	scenarios, err := scenario.Load("testdata/policies.toml")
	require.NoError(t, err)
	var summary string
	o := Options{Seed: 1, Histories: 12, Scenarios: scenarios[:1], OnGoal: func(text string) { summary = text }}
	_, err = Run(t.Context(), lab.Native("policies", policies.Strategy{}), o)
	require.NoError(t, err)
	require.Contains(t, summary, `With the config policy = "canary", the goal has its own shares`)
}

func summaryOf(t *testing.T, strategy pluginapi.Strategy, histories int, text string) (summary string) {
	scenarios, err := scenario.Parse("test", []byte(text+"\nshards = 4\nop = 'rebalance'\nexpect.moves_at_most = 4"))
	require.NoError(t, err)
	o := Options{Seed: 1, Histories: histories, Scenarios: scenarios, OnGoal: func(text string) { summary = text }}
	results, err := Run(t.Context(), lab.Native("test", strategy), o)
	require.NoError(t, err)
	require.Empty(t, results)
	return summary
}

type resident struct{ policy.Strategy[resident] }

func (resident) Policy(*policy.Config) policy.Policy {
	inEU := func(n *pluginapi.Node) bool { return n.HasRole("eu") }
	return policy.Policy{Require: []policy.Rule{{Shards: func(s uint32) bool { return s < 50 }, Nodes: inEU}}}
}

func TestARightRequireIsChecked(t *testing.T) {
	summary := summaryOf(t, resident{}, 7, `nodes = [{ name = "a", roles = ["eu"] }, "b", "c"]`)
	require.NotContains(t, summary, "allowed no node")
	require.Regexp(t, `(?s)own shares.*roles = \["eu"\].*in a history with \d+ shard`, summary)
	require.Regexp(t, `in [1-7] of 7 histories, such as "shards on nodes that Require forbids`, summary)
}

type crowded struct{ policy.Strategy[crowded] }

func (crowded) Policy(*policy.Config) policy.Policy {
	return policy.Policy{Limit: []policy.Limit{{Of: policy.Shards, Most: policy.Each(0)}}}
}

func TestSummaryShowsAnUnmetLimitAndNotItsShares(t *testing.T) {
	summary := summaryOf(t, crowded{}, 4, `nodes = ["a"]`)
	require.Contains(t, summary, `in 4 of 4 histories, such as "nodes over the limit of shards`)
	require.NotContains(t, summary, "% of the")
}

func TestSummaryPrefersAnExampleWithEnoughShards(t *testing.T) {
	one := goalSummary{example: make([]string, 3), shards: 1, labelled: true}
	many := goalSummary{example: make([]string, 5), shards: 40, labelled: true}
	for _, order := range [][]goalSummary{{one, many}, {many, one}} {
		var s goalSummary
		s.add(order[0])
		s.add(order[1])
		require.Equal(t, 40, s.shards)
	}
}

// onlyAB keeps all shards off the nodes other than a and b.
type onlyAB struct{ policy.Strategy[onlyAB] }

func (onlyAB) Policy(*policy.Config) policy.Policy {
	permitted := func(n *pluginapi.Node) bool { return n.Name == "a" || n.Name == "b" || n.HasRole("eu") }
	return policy.Policy{Require: []policy.Rule{{Name: "eu", Nodes: permitted}}}
}

// careless states the terms of onlyAB, but allocates as if it had none.
type careless struct{ onlyAB }

func (careless) Allocate(s *pluginapi.Snapshot, shards []uint32) (pluginapi.Homes, error) {
	return project.Strategy{}.Allocate(s, shards)
}

// complacent states those terms too, but neither its rebalance nor its goal minds a shard on a forbidden node.
type complacent struct{ onlyAB }

func (complacent) Rebalance(*pluginapi.Snapshot) (pluginapi.Plan, error) {
	return pluginapi.Plan{}, nil
}

func (complacent) Goal(*pluginapi.Snapshot) (pluginapi.Goal, error) {
	return pluginapi.Goal{Measure: pluginapi.MeasureNone}, nil
}

func failureOf(t *testing.T, one *scenario.Scenario, strategy pluginapi.Strategy) string {
	result, err := one.Run(t.Context(), lab.Native("test", strategy))
	require.NoError(t, err)
	if result.OK {
		return ""
	}
	return result.Failures[0].Text
}

func TestTheGeneratedCrashScenarioFailsIfARequireIsBroken(t *testing.T) {
	scenarios, err := scenario.Load("../../../plugins-examples/project/all/scenarios/strategy.toml")
	require.NoError(t, err)
	crash := scenarios[2]
	require.Contains(t, crash.Name, "crashes")
	require.Empty(t, failureOf(t, crash, onlyAB{}))
	require.Contains(t, failureOf(t, crash, careless{}), `to node c, which Require "eu" forbids`)
	require.Contains(t, failureOf(t, crash, complacent{}), `stays on node c, which Require "eu" forbids`)
}

func TestScenariosHoldAPolicyToItsTerms(t *testing.T) {
	const settles = "\nop = 'play'\nsettle = true\nexpect.no_findings = true\n"
	failure := func(strategy pluginapi.Strategy, text string) string {
		scenarios, err := scenario.Parse("test", []byte("nodes = ['a', 'c']\n"+text))
		require.NoError(t, err)
		return failureOf(t, scenarios[0], strategy)
	}
	crash := "owners = ['a', 'a']\nevents = [{ round = 1, kind = 'crash', node = 'a' }]" + settles
	require.Empty(t, failure(onlyAB{}, crash), "the shards wait for a permitted node")
	require.Regexp(t, `(?s)goes to node c, which Require "eu" forbids.*a type without standbys`,
		failure(onlyAB{}, crash+"standby = ['c', 'c']"))
	for _, op := range []string{"allocate", "play"} {
		text := "shards = 4\nexpect.homeless = 0\nop = '" + op + "'"
		require.Contains(t, failure(careless{}, text), `Require "eu" forbids`)
	}
}

func TestTheSearchFindsABrokenRequire(t *testing.T) {
	scenarios, err := scenario.Parse("test", []byte(`nodes = [{ name = "x", roles = ["eu"] }, "y"]
		shards = 4
		op = "rebalance"
		expect.moves_at_most = 4`))
	require.NoError(t, err)
	o := Options{Seed: 1, Histories: 4, Scenarios: scenarios}
	results, err := Run(t.Context(), lab.Native("careless", careless{}), o)
	require.NoError(t, err)
	require.NotEmpty(t, results)
	require.Contains(t, results[0].Detail, `Require "eu" forbids`)
	require.NotContains(t, results[0].String(), results[0].Name.Expected(), "that advice is for handwritten code")
	results, err = Run(t.Context(), lab.Native("right", onlyAB{}), o)
	require.NoError(t, err)
	require.Empty(t, results)
}

// labelled has a Require that most generated nodes fail, and a limit whose figures come after the first allocation.
type labelled struct{ policy.Strategy[labelled] }

func (labelled) Policy(*policy.Config) policy.Policy {
	gpu := func(n *pluginapi.Node) bool { return n.HasRole("gpu") }
	return policy.Policy{
		Require: []policy.Rule{{Shards: func(s uint32) bool { return s < 2 }, Nodes: gpu}},
		Limit:   []policy.Limit{{Of: "mem", Most: policy.Each(1000)}}, Balance: []policy.Load{{Of: "cost"}},
	}
}

// In the history of seed 6, a shard begins on a forbidden node, and returns to it after a restart.
func TestARequireThatTheFirstPlacementBreaksIsNoFinding(t *testing.T) {
	scenarios, err := scenario.Load("../../../plugins-examples/project/all/scenarios/strategy.toml")
	require.NoError(t, err)
	o := Options{Seed: 1, Histories: 6, Scenarios: scenarios}
	results, err := Run(t.Context(), lab.Native("labelled", labelled{}), o)
	require.NoError(t, err)
	for _, r := range results {
		t.Error(r)
	}
}

// `drover strategy test` begins with these clusters.
func TestPoliciesConform(t *testing.T) {
	for _, name := range []string{"rooms", "hard", "spread", "tiers"} {
		config, err := pluginapi.NewConfig(map[string]any{"policy": name})
		require.NoError(t, err)
		corners := lab.Corners()
		for k := range corners {
			corners[k] = corners[k].Configure(config)
		}
		faults, err := lab.Native(name, policies.Strategy{}).Conform(t.Context(), corners...)
		require.NoError(t, err)
		require.Empty(t, faults, name)
	}
}
