package plan

import (
	"context"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

type request = spec.PlanRequest

var (
	pairs   = cluster{nodes: 6, shards: 60, standby: 1}
	triples = cluster{nodes: 6, shards: 60, standby: 2, minimum: 2}
)

func lose(terms ...string) request  { return request{Lose: terms} }
func drain(terms ...string) request { return request{Drain: terms} }
func set(name, value string) request {
	return request{Set: []spec.PlanSetting{{Name: name, Value: value}}}
}
func swapTo(strategy string) request {
	return request{Strategies: []spec.PlanStrategy{{Type: "kv", Strategy: strategy}}}
}

// outcome returns the verdict, followed by the kinds of findings.
func outcome(v spec.PlanView) string {
	words := []string{v.Verdict}
	for _, f := range v.Findings {
		words = append(words, f.Kind)
	}
	return strings.Join(slices.Compact(words), " ")
}

func TestVerdicts(t *testing.T) {
	for name, c := range map[string]struct {
		cluster cluster
		request request
		want    string
	}{
		"no change":              {triples, request{}, "safe"},
		"a node":                 {triples, lose("n4"), "safe"},
		"a zone of two replicas": {pairs, lose("zone=z1"), "safe"},
		"a zone of three":        {triples, lose("zone=z1"), "degraded zones"},
		"two voters":             {triples, lose("n0,n1"), "unsafe quorum"},
		"the only replica":       {cluster{nodes: 3, shards: 6}, lose("n1"), "unsafe down"},
		"no state":               {cluster{nodes: 3, shards: 6, inMemory: true}, lose("n1"), "safe"},
		"at the minimum":         {cluster{nodes: 3, shards: 6, standby: 1, minimum: 2}, lose("n1"), "unsafe blocked"},
		"drain to one zone":      {triples, drain("zone!=z0"), "degraded replicas zones"},
		"drain below minimum":    {triples, drain("zone!=z0", "n0"), "unsafe refused"},
		"drain everything":       {cluster{nodes: 3, shards: 6}, drain("zone!=z9"), "unsafe stuck"},
		"drain fills a disk":     {cluster{nodes: 3, shards: 12, diskFree: shardBytes}, drain("n1"), "unsafe disk"},
		"leave beside a loss":    {pairs, request{Lose: []string{"n0"}, Leave: []string{"n1"}}, "unsafe quorum"},
		"all voters leave":       {pairs, request{Leave: []string{"n0,n1,n2"}}, "safe"},
		"narrow rule":            {triples, set("type.kv.require", "zone=z0"), "unsafe refused"},
		"load within the limit":  {pairs, request{LoadFactor: 2, NodeRate: 200}, "safe"},
		"load above the limit":   {pairs, request{LoadFactor: 2.1, NodeRate: 200}, "unsafe overload"},
		"load above the CPU":     {cluster{nodes: 3, shards: 60, cpu: 500}, request{LoadFactor: 2}, "unsafe overload"},
	} {
		assert.Equal(t, c.want, outcome(c.cluster.plan(t, c.request)), name)
	}
}

// The replicas of a lost node are missing at once, and are copied again after replace_after.
func TestLossAndRecovery(t *testing.T) {
	v := triples.plan(t, lose("n4"))
	gone := v.Nodes[4]
	assert.Zero(t, v.Types[0].Now)
	assert.Equal(t, gone.Now.Shards+gone.Now.Standbys, v.Types[0].AtOnce.UnderReplicated.Count)
	assert.Zero(t, v.Types[0].Recovered)
	assert.Zero(t, gone.After)
	assert.GreaterOrEqual(t, v.CopyBytes, gone.Now.Bytes)
	assert.Greater(t, v.Seconds, 120)
	assert.Equal(t, spec.PlanUsageView{Shards: 12, Standbys: 48, Rate: 120, Bytes: 60 * shardBytes}, v.Nodes[1].After)
}

// The wait for a node whose shards have no other replica begins when its lease expires, and so outlasts the first
// repairs. A rebalance that came with them would share their copies, which in a cluster it does not.
func TestRepairsPrecedeTheRebalanceAfterALoss(t *testing.T) {
	from := cluster{nodes: 6, shards: 60, standby: 1, minimum: 1}.state(t)
	from.Leader.Config.ReplaceAfter = 10 * time.Second
	calls := &observed{Strategies: newTrial(t)}
	s, err := newSimulation(t.Context(), from, calls)
	require.NoError(t, err)
	var movesAfterCopies []int
	calls.before = func() {
		if s.Copied > 0 {
			movesAfterCopies = append(movesAfterCopies, s.Moves)
		}
	}
	require.NoError(t, s.apply(&spec.PlanRequest{Lose: []string{"n4,n5"}}))
	require.NoError(t, s.Settle())
	assert.Positive(t, s.Moves)
	assert.Zero(t, movesAfterCopies[0])
	assert.False(t, s.State.Paused())
}

type observed struct {
	Strategies
	before func() // each call
}

func (o *observed) Call(ask coordinator.AskStrategy) (coordinator.StrategyAnswered, error) {
	o.before()
	return o.Strategies.Call(ask)
}

func TestDrainCopiesEachByteOnce(t *testing.T) {
	v := cluster{nodes: 6, shards: 60}.plan(t, drain("n3", "n4"))
	assert.EqualValues(t, 20*shardBytes, v.CopyBytes)
	assert.Equal(t, 20, v.Moves)
	assert.InDelta(t, 10, v.Seconds, 1, "each node sends one shard a second")

	v = pairs.plan(t, request{Drain: []string{"n3"}, DrainType: "kv"})
	assert.Zero(t, v.Nodes[3].After)
}

func TestTwoRemainingNodesAreNoted(t *testing.T) {
	leave := request{Leave: []string{"n2"}}
	assert.Empty(t, cluster{nodes: 4, shards: 12}.plan(t, leave).Notes)
	assert.Len(t, cluster{nodes: 3, shards: 12}.plan(t, leave).Notes, 1)
}

func TestDrainedMajorityIsNoted(t *testing.T) {
	assert.Empty(t, pairs.plan(t, drain("n0")).Notes)
	assert.Len(t, pairs.plan(t, drain("n0,n1")).Notes, 1)
}

func TestAddedNodesGetTheirShare(t *testing.T) {
	v := pairs.plan(t, request{Add: []spec.PlanAddition{{Count: 3}, {Count: 1, Zone: "z9"}}})
	var zones []string
	for _, n := range v.Nodes[6:] {
		zones = append(zones, n.Zone)
		assert.Zero(t, n.Now)
		assert.Equal(t, 6, n.After.Shards)
	}
	assert.Equal(t, []string{"z0", "z1", "z2", "z9"}, zones)
}

func TestRuleMovesReplicas(t *testing.T) {
	v := pairs.plan(t, set("type.kv.require", "zone!=z2"))
	assert.Equal(t, "safe", outcome(v))
	assert.Positive(t, v.Types[0].AtOnce.AgainstRule.Count)
	assert.Zero(t, v.Nodes[2].After)
}

func TestRuleCountsReplicas(t *testing.T) {
	r := set("type.kv.require", "atleast 1 (name=n5)")
	v := pairs.plan(t, r)
	assert.Positive(t, v.Types[0].AtOnce.AgainstRule.Count)
	assert.Zero(t, v.Types[0].Recovered.AgainstRule.Count)
	r.Drain = []string{"n5"}
	assert.Equal(t, 60, pairs.plan(t, r).Types[0].Recovered.AgainstRule.Count)
}

func TestReshardKeepsLoadAndBytes(t *testing.T) {
	v := triples.plan(t, request{Reshards: []spec.PlanReshard{{Type: "kv", Shards: 240}}})
	assert.Equal(t, "safe", outcome(v))
	assert.EqualValues(t, 60*shardBytes, v.CopyBytes, "each doubling copies half")
	for _, n := range v.Nodes {
		n.Now.Shards, n.Now.Standbys = 4*n.Now.Shards, 4*n.Now.Standbys
		assert.Equal(t, n.Now, n.After)
	}
}

func TestAnotherStrategyDecides(t *testing.T) {
	assert.Zero(t, pairs.plan(t, request{}).Moves)
	assert.Positive(t, pairs.plan(t, swapTo("builtin:rendezvous")).Moves)
}

// strategyFunc is a strategy that only rebalances.
type strategyFunc func(*pluginapi.Snapshot, *coordinator.StrategyAnswered)

func (strategyFunc) ResetMemos() {}

func (strategyFunc) NearLimit(sharding.TypeName) string { return "" }

func (strategyFunc) Admit(sharding.TypeName, protocol.StrategySpec) ([]host.Finding, error) {
	return nil, nil
}

func (f strategyFunc) Call(a coordinator.AskStrategy) (coordinator.StrategyAnswered, error) {
	reply := coordinator.StrategyAnswered{Ask: a.Ask}
	f(a.Input, &reply)
	return reply, nil
}

func TestBadStrategiesAreReported(t *testing.T) {
	run := func(f strategyFunc) spec.PlanView {
		v, err := Run(t.Context(), cluster{nodes: 3, shards: 3}.state(t), request{}, f)
		require.NoError(t, err)
		return v
	}
	assert.Equal(t, "unsafe strategy", outcome(run(func(_ *pluginapi.Snapshot, r *coordinator.StrategyAnswered) {
		r.Failure = &coordinator.StrategyFailure{Verdict: "trap"}
	})))
	oscillating := run(func(in *pluginapi.Snapshot, r *coordinator.StrategyAnswered) {
		r.Plan.Moves = []pluginapi.Move{{Shard: 0, Target: (in.OwnerOf(0) + 1) % 3}}
	})
	assert.Len(t, oscillating.Notes, 1)
	assert.Equal(t, "unknown unjudged", outcome(oscillating))
}

func TestFewestNodes(t *testing.T) {
	for name, c := range map[string]struct {
		cluster          cluster
		factor, nodeRate float64
		want             int
	}{
		"shrinks":             {triples, 1, 300, 3},
		"grows":               {triples, 2, 200, 9},
		"shards are whole":    {pairs, 2, 175, 12}, // 7 survivors have the capacity, but one would get 9 shards
		"idle processors":     {triples, 1, 0, 3},
		"idle, but much more": {triples, 8, 0, 9},
		"hardly any traffic":  {cluster{nodes: 6, shards: 6, standby: 1, cpu: 900}, 2, 0, 3},
		"a shard is too hot":  {triples, 2, 15, 0},
		"no standbys":         {cluster{nodes: 3, shards: 6}, 1, 1000, 0},
		"two zones":           {cluster{nodes: 2, shards: 6, standby: 1}, 1, 1000, 0},
	} {
		v := c.cluster.plan(t, request{FewestNodes: true, LoadFactor: c.factor, NodeRate: c.nodeRate})
		assert.Equal(t, c.want, v.Fewest.Nodes, "%s: %s", name, v.Fewest.Reason)
	}
}

func TestBadRequests(t *testing.T) {
	state := pairs.state(t)
	for kind, requests := range map[problem.Kind][]request{
		problem.UnknownNode: {
			lose("n9"), lose(""), lose("zone"), lose("n1,n9"), drain("zone=z9"),
			{Add: []spec.PlanAddition{{Count: 1, Like: "n9"}}},
		},
		problem.UnknownType: {
			set("type.x.require", "a"), {DrainType: "x"}, {Reshards: []spec.PlanReshard{{Type: "x"}}},
		},
		problem.BadRequest: {
			lose("zone in ("), set("lease", "1"), set("type.kv.require", "=="), set("type.kv.min_replicas", "9"),
			drain("atleast 1 (name=n5)"),
			swapTo("shadow"), swapTo("builtin:x"), swapTo("sha256:" + strings.Repeat("1", 64)),
			{LoadFactor: math.NaN()}, {NodeRate: -1}, {Add: []spec.PlanAddition{{Count: 1001}}},
			{Reshards: []spec.PlanReshard{{Type: "kv", Shards: 61}}},
		},
	} {
		for _, r := range requests {
			_, err := Run(t.Context(), state, r, newTrial(t))
			var p *problem.Error
			require.ErrorAs(t, err, &p, "%+v", r)
			assert.Equal(t, kind, p.Kind, "%+v", r)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := Run(ctx, state, request{}, newTrial(t))
	assert.ErrorIs(t, err, context.Canceled)
}

// A plan leaves its state as it was, and a saved state gives the same plan.
func TestSavedStateGivesTheSamePlan(t *testing.T) {
	state, r := triples.state(t), request{Lose: []string{"zone=z0"}, LoadFactor: 3}
	want, err := Run(t.Context(), state, r, newTrial(t))
	require.NoError(t, err)
	encoded, err := state.Encode()
	require.NoError(t, err)
	saved, err := Decode(encoded)
	require.NoError(t, err)
	got, err := Run(t.Context(), saved, r, newTrial(t))
	require.NoError(t, err)
	assert.Equal(t, want, got)
	_, err = Decode(encoded[:len(encoded)-1])
	assert.Error(t, err)
}

func FuzzDecode(f *testing.F) {
	encoded, err := cluster{nodes: 3, shards: 3}.state(f).Encode()
	require.NoError(f, err)
	f.Add(encoded)
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := Decode(b)
		require.Equal(t, err == nil, s.Leader != nil)
	})
}

// A faulty store takes no copies, however much space it has.
func TestCopyToARefusingStoreIsUnsafe(t *testing.T) {
	state := cluster{nodes: 2, shards: 6}.state(t)
	state.Leader.Members[0].Report.State.Refuses = true
	v, err := Run(t.Context(), state, drain("n1"), newTrial(t))
	require.NoError(t, err)
	assert.Equal(t, "unsafe disk", outcome(v))
}

// A shard without a load would be left out of the verdict.
func TestStateWithoutLoadsIsRefused(t *testing.T) {
	state := cluster{nodes: 3, shards: 6}.state(t)
	state.Leader.Loads = nil
	_, err := Run(t.Context(), state, lose("n1"), newTrial(t))
	assert.Error(t, err)
}

func TestCanceledPlanAddsNoNodes(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	s, err := newSimulation(ctx, pairs.state(t), newTrial(t))
	require.NoError(t, err)
	cancel()
	require.ErrorIs(t, s.apply(&request{Add: []spec.PlanAddition{{Count: 3}}}), context.Canceled)
	assert.Len(t, s.Nodes, pairs.nodes)
}

func TestSmallShardsTakeTime(t *testing.T) {
	state := cluster{nodes: 3, shards: 3000}.state(t)
	for i := range state.Leader.Loads["kv"] {
		state.Leader.Loads["kv"][i].Bytes = 100
	}
	v, err := Run(t.Context(), state, drain("n1"), newTrial(t))
	require.NoError(t, err)
	assert.InDelta(t, 7, v.Seconds, 1)
}

func TestAWordGetsItsSelectorAsAHint(t *testing.T) {
	nodes := []selector.Labels{
		{Name: "a", Zone: "z1", Tags: map[string]string{"capacity": "spot", "gpu": "true"}},
		{Name: "b", Zone: "z1", Tags: map[string]string{"gpu": "false"}},
	}
	for word, want := range map[string]string{
		"spot": "capacity=spot", "gpu": "gpu=false or gpu=true", "z1": "zone=z1", "c": "KEY=VALUE",
	} {
		_, err := Select(nodes, []string{word})
		var p *problem.Error
		require.ErrorAs(t, err, &p)
		assert.Contains(t, p.Hint, want)
	}
}
