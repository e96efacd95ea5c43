package plan

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/judge"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies"
)

// altered changes the decisions of the strategies that a function selects.
type altered struct {
	Strategies
	applies func(protocol.StrategySpec) bool
	change  func(*pluginapi.Snapshot, *coordinator.StrategyAnswered)
}

func (a altered) Call(ask coordinator.AskStrategy) (coordinator.StrategyAnswered, error) {
	reply, err := a.Strategies.Call(ask)
	if ask.Op == pluginapi.OpRebalance && a.applies(ask.Spec) {
		a.change(ask.Input, &reply)
	}
	return reply, err
}

func builtinSpec(name string) protocol.StrategySpec {
	module, _, _ := strategies.Builtin(name)
	return protocol.StrategySpec{Digest: digest.Of(module), Source: "next"}
}

func TestRehearsalReportsOnlyNewFindings(t *testing.T) {
	state := triples.state(t)
	for want, change := range map[finding.Name]func(*pluginapi.Snapshot, *coordinator.StrategyAnswered){
		finding.UnusedNode: func(_ *pluginapi.Snapshot, r *coordinator.StrategyAnswered) { r.Plan.Moves = nil },
		finding.NeverSettles: func(in *pluginapi.Snapshot, r *coordinator.StrategyAnswered) {
			r.Plan.Moves = []pluginapi.Move{{Target: (in.OwnerOf(0) + 1) % len(in.Nodes)}}
		},
		finding.FailedCall: func(in *pluginapi.Snapshot, r *coordinator.StrategyAnswered) {
			if len(in.Nodes) < triples.nodes { // only without a zone
				r.Failure = &coordinator.StrategyFailure{Verdict: "trap"}
			}
		},
	} {
		isNext := func(s protocol.StrategySpec) bool { return s.Source == "next" }
		calls := altered{newTrial(t), isNext, change}
		found, err := Rehearse(t.Context(), state, "kv", builtinSpec("leastshard"), calls)
		require.NoError(t, err)
		require.NotEmpty(t, found, want)
		assert.Equal(t, want, found[0].Name)

		calls.applies = func(protocol.StrategySpec) bool { return true }
		found, err = Rehearse(t.Context(), state, "kv", builtinSpec("leastshard"), calls)
		require.NoError(t, err)
		assert.Empty(t, found, "the active strategy has %s too", want)
	}
}

// violating gives each strategy a goal that has a violation, or fails.
type violating struct {
	Strategies
	pluginapi.OneByOne
	err error
}

func (v violating) Goal(*pluginapi.Snapshot) (pluginapi.Goal, error) {
	return pluginapi.Goal{Violations: []string{"a rule"}}, v.err
}

func (v violating) Subject(*coordinator.AskStrategy) judge.Subject {
	strategy, _ := host.NewNative("violating", v, nil)
	return judge.Subject{Strategy: strategy}
}

func TestAMissedGoalExcusesNoOther(t *testing.T) {
	state := cluster{nodes: 2, shards: 2, inMemory: true}.state(t)
	found, err := Rehearse(t.Context(), state, "kv", builtinSpec("leastshard"), violating{Strategies: newTrial(t)})
	require.NoError(t, err)
	require.Len(t, found, 1)
	assert.Equal(t, finding.GoalMissed, found[0].Name)
}

// misnaming gives each strategy a goal with a metric that the type lacks.
type misnaming struct{ violating }

func (misnaming) Goal(*pluginapi.Snapshot) (pluginapi.Goal, error) {
	return pluginapi.Goal{Loads: []pluginapi.GoalLoad{{Metric: "tick_ms"}}}, nil
}

func (m misnaming) Subject(*coordinator.AskStrategy) judge.Subject {
	strategy, _ := host.NewNative("misnaming", m, nil)
	return judge.Subject{Strategy: strategy}
}

func TestRehearsalWarnsOfAnUnknownMetric(t *testing.T) {
	state, calls := cluster{nodes: 2, shards: 2, inMemory: true}.state(t), misnaming{violating{Strategies: newTrial(t)}}
	found, err := Rehearse(t.Context(), state, "kv", builtinSpec("leastshard"), calls)
	require.NoError(t, err)
	require.Len(t, found, 1)
	assert.Equal(t, finding.UnknownMetric, found[0].Name)
	assert.True(t, found[0].Advisory)
	assert.Contains(t, found[0].Detail, "tick_ms")
}

// overfull gives the next strategy a goal with an unmet rule.
type overfull struct{ violating }

func (overfull) Goal(*pluginapi.Snapshot) (pluginapi.Goal, error) {
	return pluginapi.Goal{Unmet: []string{"too many"}}, nil
}

func (o overfull) Subject(*coordinator.AskStrategy) judge.Subject {
	strategy, _ := host.NewNative("overfull", o, nil)
	return judge.Subject{Strategy: strategy}
}

func TestRehearsalWarnsOfAnUnmetRule(t *testing.T) {
	state, calls := cluster{nodes: 2, shards: 2, inMemory: true}.state(t), overfull{violating{Strategies: newTrial(t)}}
	found, err := Rehearse(t.Context(), state, "kv", builtinSpec("leastshard"), calls)
	require.NoError(t, err)
	detail := `on the cluster as it is, its goal has unmet rules: "too many"`
	assert.Equal(t, []finding.Finding{{Name: finding.UnmetRule, Detail: detail, Advisory: true}}, found)
	assert.Contains(t, (&judge.Report{Unmet: []string{"too many"}}).String(), `unmet rules: "too many"`)
}

// stranding gives the next strategy a goal whose rules allow no node for a shard, if there are at most so many nodes.
type stranding struct {
	violating
	nodes int
}

func (s stranding) Goal(in *pluginapi.Snapshot) (g pluginapi.Goal, err error) {
	g.Measure = pluginapi.MeasureNone
	if len(in.Nodes) <= s.nodes {
		g.Unplaceable = []uint32{0}
	}
	return g, nil
}

func (s stranding) Subject(ask *coordinator.AskStrategy) judge.Subject {
	if ask.Spec.Source != "next" {
		s.nodes = 0
	}
	strategy, _ := host.NewNative("stranding", s, nil)
	return judge.Subject{Strategy: strategy}
}

func TestRehearsalFindsOwnedShardsThatNoNodeMayTake(t *testing.T) {
	rehearse := func(nodes, stranded int) []finding.Finding {
		state := cluster{nodes: nodes, shards: nodes, inMemory: true}.state(t)
		calls := stranding{violating{Strategies: newTrial(t)}, stranded}
		found, err := Rehearse(t.Context(), state, "kv", builtinSpec("leastshard"), calls)
		require.NoError(t, err)
		return found
	}
	const large = maxRehearsedNodes + 1
	for _, nodes := range []int{3, large} {
		found := rehearse(nodes, nodes)
		require.Len(t, found, 1)
		assert.Equal(t, finding.Unallocated, found[0].Name)
		assert.False(t, found[0].Advisory)
	}
	assert.Empty(t, rehearse(large, large-1), "only the small copy lacks the node")
}

func TestASlowGoalHidesNoFailedCall(t *testing.T) {
	state := cluster{nodes: 2, shards: 2, inMemory: true}.state(t)
	isNext := func(s protocol.StrategySpec) bool { return s.Source == "next" }
	trapAfterJoin := func(in *pluginapi.Snapshot, r *coordinator.StrategyAnswered) {
		if len(in.Nodes) > 2 {
			r.Failure = &coordinator.StrategyFailure{Verdict: "trap"}
		}
	}
	calls := violating{Strategies: altered{newTrial(t), isNext, trapAfterJoin}, err: host.ErrBudget}
	found, err := Rehearse(t.Context(), state, "kv", builtinSpec("leastshard"), calls)
	require.Error(t, err)
	require.Len(t, found, 1)
	assert.Equal(t, finding.FailedCall, found[0].Name)
}

// trapsInAllocate fails each allocation of a strategy from builtinSpec.
type trapsInAllocate struct{ Strategies }

func (s trapsInAllocate) Call(ask coordinator.AskStrategy) (coordinator.StrategyAnswered, error) {
	reply, err := s.Strategies.Call(ask)
	if ask.Op == pluginapi.OpAllocate && ask.Spec.Source == "next" {
		reply.Failure = &coordinator.StrategyFailure{Verdict: "trap"}
	}
	return reply, err
}

func TestRehearsalAllocatesOnDemand(t *testing.T) {
	state := cluster{nodes: 3, shards: 20, onDemand: true}.state(t)
	found, err := Rehearse(t.Context(), state, "kv", builtinSpec("leastshard"), trapsInAllocate{newTrial(t)})
	require.NoError(t, err)
	require.Len(t, found, 1)
	assert.Equal(t, finding.FailedCall, found[0].Name)
}

func TestRehearsalBesideFailingCalls(t *testing.T) {
	state, next := triples.state(t), builtinSpec("leastshard")
	isNext := func(s protocol.StrategySpec) bool { return s.Source == next.Source }
	isActive := func(s protocol.StrategySpec) bool { return !isNext(s) }
	fail := func(verdict string) func(*pluginapi.Snapshot, *coordinator.StrategyAnswered) {
		return func(_ *pluginapi.Snapshot, r *coordinator.StrategyAnswered) {
			r.Failure = &coordinator.StrategyFailure{Verdict: verdict}
		}
	}
	idle := func(_ *pluginapi.Snapshot, r *coordinator.StrategyAnswered) { r.Plan.Moves = nil }
	calls := altered{altered{newTrial(t), isNext, idle}, isActive, fail("trap")}
	found, err := Rehearse(t.Context(), state, "kv", next, calls)
	require.NoError(t, err)
	assert.Empty(t, found, "an unused node is better than a strategy that traps")

	found, err = Rehearse(t.Context(), state, "kv", next, altered{newTrial(t), isNext, fail("budget")})
	require.Error(t, err, "nothing was rehearsed")
	assert.Empty(t, found)
}

// restless moves a shard in each rebalance, whatever the strategy.
type restless struct{ Trial }

func (s restless) Call(ask coordinator.AskStrategy) (coordinator.StrategyAnswered, error) {
	reply, err := s.Trial.Call(ask)
	reply.Plan.Moves = []pluginapi.Move{{Target: (ask.Input.OwnerOf(0) + 1) % len(ask.Input.Nodes)}}
	return reply, err
}

func TestEndlessMovesAreNotSafe(t *testing.T) {
	state := cluster{nodes: 2, shards: 2, inMemory: true}.state(t)
	r := request{Strategies: []spec.PlanStrategy{{Type: "kv", Strategy: "builtin:leastshard"}}}
	v, err := Run(t.Context(), state, r, restless{newTrial(t)})
	require.NoError(t, err)
	assert.Equal(t, spec.PlanDegraded, v.Verdict)
	assert.Contains(t, fmt.Sprint(v.Findings), "the moves did not end")
}

func TestBuiltinsPassTheirRehearsal(t *testing.T) {
	for _, c := range []cluster{
		triples, pairs, {nodes: 1, shards: 20}, {nodes: 3, shards: 100, inMemory: true},
		{nodes: 3, shards: 20, standby: 2, onDemand: true},
	} {
		state := c.state(t)
		for _, name := range strategies.Names() {
			found, err := Rehearse(t.Context(), state, "kv", builtinSpec(name), newTrial(t))
			require.NoError(t, err)
			assert.Empty(t, found, "%s on %+v", name, c)
		}
	}
}

// The simulator builds its cluster from a placement, and a plan restores it from a snapshot.
func TestSimulatorAgreesWithPlans(t *testing.T) {
	changes := []struct {
		request
		lab.Event
	}{
		{request{Add: []spec.PlanAddition{{Count: 1}}}, lab.Event{Kind: lab.Join, Node: "new-1", Zone: "z0"}},
		{drain("n4"), lab.Event{Kind: lab.Drain, Node: "n4"}},
		{lose("n4"), lab.Event{Kind: lab.Crash, Node: "n4"}},
	}
	for _, name := range []string{"leastshard", "rendezvous", "balanced"} {
		state := cluster{nodes: 6, shards: 240, standby: 2, minimum: 2, strategy: name}.state(t)
		inputs, err := Inputs(t.Context(), state)
		require.NoError(t, err)
		in := inputs[0].Snapshot
		native, _ := strategies.Native(name)
		for _, c := range changes {
			planned, err := Run(t.Context(), state, c.request, newTrial(t))
			require.NoError(t, err)
			c.Round = 1
			run, err := lab.Simulate(t.Context(), lab.Native(name, native), lab.FromSnapshot(in).Limit(1024),
				lab.Options{
					Rounds: 120, Events: []lab.Event{c.Event},
					Workload: func(int) (_, _ pluginapi.ShardLoads) { return in.Load, in.Load },
				})
			require.NoError(t, err)
			var copied uint64
			for _, r := range run.Rounds {
				copied += r.Load.Copied + r.Load.HostCopied
			}
			t.Log(name, c.Event, planned.CopyBytes/shardBytes, copied/shardBytes, planned.Moves, run.Moves+run.Homes)
			assert.InEpsilon(t, planned.CopyBytes, copied, 0.1, "%s: %s", name, c.Event)
			assert.InDelta(t, planned.Moves, run.Moves+run.Homes, 0.1*float64(planned.Moves), "%s: %s", name, c.Event)
		}
	}
}

// declines makes the strategy from builtinSpec choose no owners in a type of some size.
type declines struct {
	Strategies
	shards int
}

func (d declines) Call(ask coordinator.AskStrategy) (coordinator.StrategyAnswered, error) {
	reply, err := d.Strategies.Call(ask)
	if ask.Spec.Source == "next" && len(ask.Input.Owners) == d.shards && len(ask.Shards) > 0 {
		reply.Homes.Nodes[0] = pluginapi.NoTarget
	}
	return reply, err
}

// A large cluster is rehearsed on a copy, which must show the same mistakes, and no others.
func TestLargeRehearsalFindsWhatASmallOneFinds(t *testing.T) {
	isNext := func(s protocol.StrategySpec) bool { return s.Source == "next" }
	for _, c := range []cluster{
		{nodes: 3, shards: 3000, standby: 1}, {nodes: 40, shards: 400, inMemory: true},
		{nodes: 10, shards: 10_000, onDemand: true, used: 200},
	} {
		state := c.state(t)
		names := func(calls Strategies) (names []finding.Name) {
			found, err := Rehearse(t.Context(), state, "kv", builtinSpec("leastshard"), calls)
			require.NoError(t, err)
			for _, f := range found {
				names = append(names, f.Name)
			}
			return names
		}
		assert.Empty(t, names(newTrial(t)), c)
		assert.Equal(t, []finding.Name{finding.FailedCall}, names(trapsInAllocate{newTrial(t)}), c)
		outOfFuel := func(in *pluginapi.Snapshot, r *coordinator.StrategyAnswered) {
			if len(in.Owners) == c.shards {
				r.Failure = &coordinator.StrategyFailure{Verdict: "fuel"}
			}
		}
		assert.Equal(t, []finding.Name{finding.FailedCall}, names(altered{newTrial(t), isNext, outOfFuel}), c)
		idle := func(_ *pluginapi.Snapshot, r *coordinator.StrategyAnswered) { r.Plan.Moves = nil }
		assert.Contains(t, names(altered{newTrial(t), isNext, idle}), finding.UnusedNode, c)
		isActive := func(s protocol.StrategySpec) bool { return !isNext(s) }
		repair := altered{altered{newTrial(t), isNext, idle}, isActive, outOfFuel}
		assert.Empty(t, names(repair), "an unused node is better than an outgrown strategy: %v", c)
		assert.Equal(t, []finding.Name{finding.Unallocated}, names(declines{newTrial(t), c.shards}), c)
	}
}

// A paused reshard holds shards in place for a while, which must not hide what a strategy will do afterwards.
func TestRehearsalDuringAReshard(t *testing.T) {
	c := cluster{nodes: 3, shards: 60}
	s := c.simulate(t)
	s.Request(coordinator.Reshard{Type: "kv", Shards: 120})
	s.Commit()
	s.Request(coordinator.PauseReshard{Type: "kv"})
	s.Commit()
	require.Empty(t, s.Refusals)
	isNext := func(s protocol.StrategySpec) bool { return s.Source == "next" }
	idle := func(_ *pluginapi.Snapshot, r *coordinator.StrategyAnswered) { r.Plan.Moves = nil }
	state := c.stateOf(t, s)
	found, err := Rehearse(t.Context(), state, "kv", builtinSpec("leastshard"), altered{newTrial(t), isNext, idle})
	require.NoError(t, err)
	require.NotEmpty(t, found)
	assert.Equal(t, finding.UnusedNode, found[0].Name)
	assert.Contains(t, found[0].Detail, "in a copy")
	found, err = Rehearse(t.Context(), state, "kv", builtinSpec("balanced"), newTrial(t))
	require.NoError(t, err)
	assert.Empty(t, found)
}

// No report has the metrics of a shard that has just been split off. While they were unknown, no placement was judged.
func TestRehearsalDuringAReshardOfATypeWithMetrics(t *testing.T) {
	c := cluster{nodes: 3, shards: 60}
	s := c.simulate(t)
	s.Request(coordinator.Reshard{Type: "kv", Shards: 120})
	s.Commit()
	s.Request(coordinator.PauseReshard{Type: "kv"})
	s.Commit()
	require.NoError(t, s.Settle())
	isNext := func(s protocol.StrategySpec) bool { return s.Source == "next" }
	idle := func(_ *pluginapi.Snapshot, r *coordinator.StrategyAnswered) { r.Plan.Moves = nil }
	state := withMetrics(c.stateOf(t, s), c.shards)
	found, err := Rehearse(t.Context(), state, "kv", builtinSpec("leastshard"), altered{newTrial(t), isNext, idle})
	require.NoError(t, err)
	require.NotEmpty(t, found)
	assert.Equal(t, finding.UnusedNode, found[0].Name)
}

// The hosts of a copy have the load of the real ones, their rules and their pins.
func TestScaledCopyResemblesTheCluster(t *testing.T) {
	c := cluster{nodes: 4, shards: 4000, standby: 1}
	s := c.simulate(t)
	s.Types["kv"].Shard(7).Slow = 5_000_000
	hot, _ := s.State.Shard("kv", 7)
	s.Pin("kv", 7, hot.Owner.Node)
	s.SetRule("kv", protocol.RulePrefer, "zone=z0")
	full, err := newSimulation(t.Context(), c.stateOf(t, s), nil)
	require.NoError(t, err)
	full.Elect()
	in := full.Machine.StrategyInput("kv")
	small, err := full.ScaleDown("kv", in)
	require.NoError(t, err)
	inputs, err := Inputs(t.Context(), State{Leader: small})
	require.NoError(t, err)
	copied := inputs[0].Snapshot
	assert.InDelta(t, 384, len(copied.Owners), 5)
	assert.Equal(t, []string{"zone=z0"}, inputs[0].Prefer)
	require.Len(t, copied.Pinned, 1)
	assert.EqualValues(t, 5_000_000, copied.Load.RateSlow[copied.Pinned[0].Shard])
	assert.NotContains(t, copied.Standby, pluginapi.NoOwner)
	require.Len(t, copied.Nodes, len(in.Nodes))
	for k, n := range copied.Nodes {
		assert.Equal(t, in.Nodes[k].Zone, n.Zone)
		assert.InEpsilon(t, in.Nodes[k].Load.RateSlow.Value, n.Load.RateSlow.Value, 0.001)
	}
}
