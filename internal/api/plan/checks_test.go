package plan

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

func configure(config string) request {
	return request{Strategies: []spec.PlanStrategy{{Type: "kv", Config: []byte(config)}}}
}

// A plan accepts and refuses what the real change does, also from a saved state.
func TestChecksOfTheRealChange(t *testing.T) {
	state := triples.state(t)
	for _, r := range []request{
		set("type.kv.min_replicas", "0"), set("type.kv.standby", "3"), set("type.kv.standby", "0"),
		configure(`[]`), configure(`{"threshold":"many"}`),
	} {
		_, err := Run(t.Context(), state, r, newTrial(t))
		var p *problem.Error
		require.ErrorAs(t, err, &p, "%+v", r)
		assert.Equal(t, problem.BadRequest, p.Kind)
	}
	assert.Equal(t, "safe", outcome(triples.plan(t, set("type.kv.prefer", `["zone=z1", "zone=z2"]`))))

	state = cluster{nodes: 3, shards: 6, inMemory: true}.state(t)
	state.Types = map[sharding.TypeName]TypeChecks{"kv": {Trust: trust.Policy{Pin: &digest.Digest{1}}, Volatile: true}}
	saved, err := state.Encode()
	require.NoError(t, err)
	state, err = Decode(saved)
	require.NoError(t, err)
	for _, r := range []request{swapTo("builtin:hash"), {Reshards: []spec.PlanReshard{{Type: "kv", Shards: 12}}}} {
		v, err := Run(t.Context(), state, r, newTrial(t))
		require.NoError(t, err)
		assert.Equal(t, "unsafe refused", outcome(v))
	}
}

func TestNumberOfStandbys(t *testing.T) {
	for value, want := range map[string]int{"0": 0, "2": 120} {
		v, standbys := pairs.plan(t, set("type.kv.standby", value)), 0
		for _, n := range v.Nodes {
			standbys += n.After.Standbys
		}
		assert.Equal(t, want, standbys)
		assert.Equal(t, "safe", outcome(v))
	}
	assert.Equal(t, "degraded replicas", outcome(cluster{nodes: 2, shards: 4}.plan(t, set("type.kv.standby", "2"))))
}

func TestConfigurationOfAStrategy(t *testing.T) {
	r := configure(`{"threshold":100,"misspelt":1}`)
	r.Add = []spec.PlanAddition{{Count: 1}}
	v := pairs.plan(t, r)
	assert.Zero(t, v.Moves)
	assert.Contains(t, v.Notes[0], "misspelt")
}

// endless makes any configured strategy move shard 0 to the next candidate.
type endless struct{ Trial }

func (e endless) Call(ask coordinator.AskStrategy) (coordinator.StrategyAnswered, error) {
	reply, err := e.Trial.Call(ask)
	if in := ask.Input; len(ask.Spec.Config) > 0 && !in.IsBusy(0) {
		reply.Plan.Moves = []pluginapi.Move{{Target: in.Candidates[(in.OwnerOf(0)+1)%len(in.Candidates)]}}
	}
	return reply, err
}

func TestStrategyWithAFindingIsNotSafe(t *testing.T) {
	state := cluster{nodes: 3, shards: 4, inMemory: true}.state(t)
	v, err := Run(t.Context(), state, configure(`{"threshold":1}`), endless{newTrial(t)})
	require.NoError(t, err)
	assert.Equal(t, "degraded strategy", outcome(v))
}

// A node refuses a large plan, even if only the search for a size makes it large.
func TestSizeLimitOnANode(t *testing.T) {
	state := cluster{nodes: 3, shards: 600, inMemory: true}.state(t)
	require.NoError(t, state.CheckSize(1000, 0))
	state.OnNode = true
	require.NoError(t, state.CheckSize(maxNodesOnNode-3, maxShardsOnNode-600))
	require.Error(t, state.CheckSize(0, maxShardsOnNode))
	for _, r := range []request{{Add: []spec.PlanAddition{{Count: 1000}}}, {FewestNodes: true, NodeRate: 20}} {
		_, err := Run(t.Context(), state, r, newTrial(t))
		assert.ErrorContains(t, err, "a node simulates at most")
	}
}
