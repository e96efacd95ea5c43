package plan

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/judge"
	"github.com/droverhq/drover/internal/strategy/runner"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
	"github.com/droverhq/drover/sharding"
)

var mine = protocol.StrategySpec{Digest: digest.Digest{1}, Source: "mine.wasm"}

// withPolicy runs a policy in place of the module mine.
type withPolicy struct {
	*runner.Trial
	t      *testing.T
	policy policy.Policy
}

// stated is the policy that a withPolicy is running. The tests that set it are not parallel.
var stated policy.Policy

type statedTerms struct{}

func (statedTerms) Policy(*policy.Config) policy.Policy { return stated }

func (w withPolicy) Admit(t sharding.TypeName, s protocol.StrategySpec) ([]host.Finding, error) {
	if s.Digest == mine.Digest {
		return nil, nil
	}
	return w.Trial.Admit(t, s)
}

func (w withPolicy) Subject(a *coordinator.AskStrategy) judge.Subject {
	if a.Spec.Digest != mine.Digest {
		return w.Trial.Subject(a)
	}
	stated = w.policy
	strategy, err := host.NewNative("mine", policy.Strategy[statedTerms]{}, nil)
	require.NoError(w.t, err)
	return judge.Subject{Context: w.t.Context(), Strategy: strategy}
}

func (w withPolicy) ReadTerms(a coordinator.AskTerms) (coordinator.TermsAnswered, error) {
	a.Spec = builtinSpec("hash")
	return w.Trial.ReadTerms(a)
}

func (w withPolicy) Call(a coordinator.AskStrategy) (coordinator.StrategyAnswered, error) {
	if a.Spec.Digest != mine.Digest {
		return w.Trial.Call(a)
	}
	strategy, reply := w.Subject(&a).Strategy, coordinator.StrategyAnswered{Ask: a.Ask}
	if a.Op == pluginapi.OpAllocate {
		reply.Homes = strategy.Allocate(w.t.Context(), a.Input, a.Shards).Homes
	} else {
		reply.Plan = strategy.Rebalance(w.t.Context(), a.Input).Plan
	}
	return reply, nil
}

// inZone requires a zone for the shards below a number.
func inZone(zone string, below uint32) policy.Policy {
	return policy.Policy{Require: []policy.Rule{{
		Shards: func(shard uint32) bool { return shard < below },
		Nodes:  func(n *pluginapi.Node) bool { return n.Zone == zone },
	}}}
}

func TestPlanRefusesWhatASwapRefusesOfAPolicy(t *testing.T) {
	refusals := func(state State, p policy.Policy, to string) (text string) {
		v, err := Run(t.Context(), state, swapTo(to), withPolicy{newTrial(t), t, p})
		require.NoError(t, err)
		if v.Verdict != spec.PlanUnsafe {
			return ""
		}
		return fmt.Sprint(v.Findings)
	}
	next := digest.Digest(mine.Digest).String()
	assert.Regexp(t, "would refuse.*has standbys", refusals(triples.state(t), inZone("z0", 2), next))

	state := cluster{nodes: 3, shards: 6, inMemory: true}.state(t)
	assert.NotContains(t, refusals(state, inZone("z0", 2), next), "would refuse")
	state.Types = map[sharding.TypeName]TypeChecks{"kv": {Entity: "counter"}}
	assert.Regexp(t, "would refuse.*does not declare",
		refusals(state, policy.Policy{Balance: []policy.Load{{Of: "cost"}}}, next))

	log := coordinator.NewState(coordinator.Mutations{})
	require.NoError(t, log.Restore(state.Leader.Snapshot))
	set := protocol.Entry{Kind: protocol.KindSetStrategy, SetStrategy: &protocol.SetStrategy{Type: "kv", Spec: mine}}
	set.SetStrategy.Expect = 1
	require.Empty(t, log.Apply(log.Index()+1, 0, &set).Detail)
	var err error
	state.Leader.Snapshot, err = log.Snapshot()
	require.NoError(t, err)
	assert.Regexp(t, "would refuse.*leave the Require.*0-1", refusals(state, inZone("z0", 2), "builtin:hash"))
}

// The copy merges shards and numbers them again, so a policy's rules mean something else there.
func TestACopyMisjudgesNoPolicy(t *testing.T) {
	state := withWorkers(t, 3, 333, 20_000)
	rehearse := func(p policy.Policy) []finding.Finding {
		found, err := Rehearse(t.Context(), state, "poller", mine, withPolicy{newTrial(t), t, p})
		require.NoError(t, err)
		return found
	}
	limit := func(most uint64) policy.Policy {
		p := inZone("z0", 300)
		p.Limit = []policy.Limit{{Of: "cost", Most: policy.Each(most)}}
		return p
	}
	assert.Empty(t, rehearse(inZone("z0", 300)))
	assert.Empty(t, rehearse(limit(4000)))
	found := rehearse(limit(1000))
	require.Len(t, found, 1)
	assert.Equal(t, finding.UnmetRule, found[0].Name)
	assert.NotContains(t, found[0].Detail, "copy")
	found = rehearse(inZone("nowhere", 300))
	require.NotEmpty(t, found)
	assert.Equal(t, finding.Unallocated, found[0].Name)
}

// withTerms sends a policy's terms along with its decisions, as a node does.
type withTerms struct{ withPolicy }

func (w withTerms) Call(a coordinator.AskStrategy) (coordinator.StrategyAnswered, error) {
	reply, _ := w.withPolicy.Call(a)
	terms, err := w.Subject(&a).Strategy.Terms(w.t.Context(), a.Input)
	reply.Terms = constraint.TermsOf(terms.List)
	return reply, err
}

func (withTerms) ResetMemos() {}

func TestShardsMayWaitForRoomAtFullSize(t *testing.T) {
	p := policy.Policy{Limit: []policy.Limit{{Of: policy.Shards, Most: policy.Each(5), Hard: true}}}
	in := runner.OneNode("t", 6, pluginapi.Node{})
	found, err := callAtFullSize(withTerms{withPolicy{t: t, policy: p}}, "t", mine, *in, false)
	require.NoError(t, err)
	require.Zero(t, found)
}
