package judge

import (
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/pluginapi"
)

type (
	goal  = pluginapi.Goal
	input = pluginapi.Snapshot
)

// cluster returns nodes a, b and so on with so many shards each.
func cluster(counts ...int) *input {
	in := &input{MaxMoves: 100}
	for n, shards := range counts {
		name := string(rune('a' + n))
		in.Nodes = append(in.Nodes, pluginapi.Node{Name: name, Incarnation: name, Weight: 100})
		in.Candidates = append(in.Candidates, n)
		in.Owners = append(in.Owners, slices.Repeat([]uint32{uint32(n)}, shards)...)
	}
	return in
}

func withRates(in *input, rates ...uint32) *input {
	for _, rate := range rates {
		in.Load.RateSlow = append(in.Load.RateSlow, 1000*rate)
	}
	return in
}

type stater struct {
	pluginapi.OneByOne
	goal func(*input) (goal, error)
}

func (s stater) Goal(in *input) (goal, error) { return s.goal(in) }

func stating(g goal) stater { return stater{goal: func(*input) (goal, error) { return g, nil }} }

func judgeOf(t *testing.T, s pluginapi.Strategy) *Judge {
	native, err := host.NewNative("test", s, nil)
	require.NoError(t, err)
	return &Judge{Subject: Subject{Context: t.Context(), Strategy: native}}
}

func (j *Judge) rebalanced(in *input, plan pluginapi.Plan) {
	j.Called(&coordinator.AskStrategy{Op: pluginapi.OpRebalance, Input: in}, &coordinator.StrategyAnswered{Plan: plan})
}

// settled returns the first finding for a placement, or the zero value.
func (j *Judge) settled(in *input) finding.Finding {
	j.rebalanced(in, pluginapi.Plan{Standbys: []pluginapi.StandbyMove{}})
	j.conclude(true)
	return append(j.Findings(), finding.Finding{})[0]
}

func TestPlacementIsHeldToItsGoal(t *testing.T) {
	shares := func(shares ...uint64) goal { return goal{Measure: Shards, Shares: shares} }
	var evenShards []uint32
	for k := range uint32(40) {
		evenShards = append(evenShards, 2*k)
	}
	packing, traffic := goal{Measure: pluginapi.MeasureNone}, goal{Measure: Traffic}
	for name, c := range map[string]struct {
		goal goal
		in   *input
		want finding.Name
	}{
		"at its shares":       {shares(4, 4, 1), cluster(40, 40, 10), ""},
		"even against them":   {shares(4, 4, 1), cluster(30, 30, 30), finding.OverloadedNode},
		"huge shares":         {shares(math.MaxUint64, math.MaxUint64, 0), cluster(9, 9, 0), ""},
		"starved":             {shares(1, 1, 0), cluster(18, 0, 0), finding.UnusedNode},
		"without a share":     {shares(1, 0), cluster(9, 1), finding.GoalMissed},
		"pinned there":        {shares(1, 0), withPins(cluster(9, 1), []uint32{9}), ""},
		"no share at all":     {shares(0, 0), cluster(5, 5), ""},
		"invalid":             {shares(1), cluster(5, 5), finding.FailedCall},
		"fixed":               {goal{Fixed: []uint32{0, 1, 2, 3, 3}}, cluster(4, 0), ""},
		"tolerated":           {goal{Measure: Shards, Above: 50}, cluster(30, 10), ""},
		"beyond a tolerance":  {goal{Measure: Shards, Above: 5}, cluster(25, 15), finding.OverloadedNode},
		"packed":              {packing, cluster(20, 0), ""},
		"violated":            {goal{Violations: []string{"x"}}, cluster(5, 5), finding.GoalMissed},
		"even costs":          {goal{Costs: []uint64{8, 1, 1, 1, 1, 1, 1, 1, 1}}, cluster(1, 8), ""},
		"uneven costs":        {goal{Costs: []uint64{9, 9, 1, 1}}, cluster(2, 2), finding.UnusedNode},
		"heavy traffic":       {traffic, withRates(cluster(2, 2), 9000, 9000, 1, 1), finding.UnusedNode},
		"light traffic":       {traffic, withRates(cluster(2, 2), 90, 90, 1, 1), ""},
		"no traffic":          {traffic, cluster(8, 0), ""},
		"no excuse by load":   {shares(), withRates(cluster(1, 7), 7, 1, 1, 1, 1, 1, 1, 1), finding.UnusedNode},
		"an unlucky hash":     {goal{Hashed: true}, cluster(9, 0, 3), ""},
		"a hash beside pins":  {goal{Hashed: true}, withPins(cluster(80, 0), evenShards), ""},
		"an implausible hash": {goal{Hashed: true}, cluster(200, 50, 50), finding.OverloadedNode},
	} {
		assert.Equal(t, c.want, judgeOf(t, stating(c.goal)).settled(c.in).Name, name)
	}
}

func TestFindingNamesAMoveThatHelps(t *testing.T) {
	in := withPins(cluster(6, 5, 0), []uint32{0, 1, 2, 3, 4, 5})
	assert.Contains(t, judgeOf(t, pluginapi.OneByOne{}).settled(in).Detail, "shard 6 from b to c")
}

func TestOnlyRulesExcuseMovesThatBalanceNothing(t *testing.T) {
	for name, c := range map[string]struct {
		before, after goal
		want          finding.Name
	}{
		"no rule":   {want: finding.NeedlessMoves},
		"violation": {before: goal{Violations: []string{"x"}}},
		"fixed":     {after: goal{Fixed: []uint32{0}}},
		"hashed":    {after: goal{Hashed: true}},
	} {
		present, in := c.before, cluster(10, 10)
		j := judgeOf(t, stater{goal: func(*input) (goal, error) { return present, nil }})
		j.rebalanced(in, pluginapi.Plan{Moves: []pluginapi.Move{{Target: 1}}})
		for shard := range uint32(5) {
			j.Moved(model.Move{Shard: shard, From: "b", To: "a", Chosen: true, Optional: true})
			j.Moved(model.Move{Shard: 10 + shard, From: "a", To: "b", Chosen: true, Optional: true})
		}
		present = c.after
		assert.Equal(t, c.want, j.settled(in).Name, name)
	}
}

func TestGoalMustFollowWeights(t *testing.T) {
	in := cluster(10, 10)
	in.Nodes[0].Weight = 400
	equal := stating(goal{Shares: []uint64{1, 1}})
	assert.Equal(t, finding.GoalMissed, judgeOf(t, equal).settled(in).Name)
	j := judgeOf(t, equal)
	j.IgnoresCapacity = true
	assert.Empty(t, j.settled(in))
	capped := stater{goal: func(in *input) (goal, error) {
		return goal{Shares: []uint64{min(in.Nodes[0].Weight, 100), min(in.Nodes[1].Weight, 100)}}, nil
	}}
	assert.Empty(t, judgeOf(t, capped).settled(in))
}

func TestHashMustSurviveRestarts(t *testing.T) {
	s := stating(goal{Hashed: true})
	s.Move = func(in *input, _ *pluginapi.Placement, _ uint32) (int, error) {
		return min(len(in.Nodes[0].Incarnation)-1, 1), nil
	}
	assert.Equal(t, finding.NeedlessMoves, judgeOf(t, s).settled(cluster(2, 0)).Name)
}

func TestStackedTypes(t *testing.T) {
	try := func(s pluginapi.Strategy) finding.Finding {
		j := judgeOf(t, s)
		j.SmallTypes = true
		return j.settled(cluster(1, 0))
	}
	first := pluginapi.OneByOne{Place: func(*input, *pluginapi.Placement, uint32) (int, error) { return 0, nil }}
	found := try(stater{first, stating(goal{}).goal})
	assert.Equal(t, finding.StackedTypes, found.Name)
	assert.False(t, found.Advisory)
	assert.True(t, try(first).Advisory, "it states no goal")
	assert.Empty(t, try(stater{first, stating(goal{Shares: []uint64{1, 0}}).goal}))
	assert.Empty(t, try(pluginapi.OneByOne{Place: func(in *input, p *pluginapi.Placement, _ uint32) (int, error) {
		others := in.OtherShards(p)
		return slices.Index(others, slices.Min(others)), nil
	}}))
}

func TestOneSuccessor(t *testing.T) {
	in := cluster(24, 24, 24)
	for _, owner := range in.Owners {
		in.Standby = append(in.Standby, (owner+1)%3)
	}
	assert.Equal(t, finding.OneSuccessor, judgeOf(t, stating(goal{})).settled(in).Name)
	assert.True(t, judgeOf(t, pluginapi.OneByOne{}).settled(in).Advisory)
	assert.Empty(t, judgeOf(t, stating(goal{OwnStandbys: true})).settled(in))

	in.Nodes[0].Zone, in.Nodes[1].Zone, in.Nodes[2].Zone = "z1", "z1", "z2"
	in.Standby = slices.Concat(slices.Repeat([]uint32{2}, 48), slices.Repeat([]uint32{0, 1}, 12))
	assert.Empty(t, judgeOf(t, stating(goal{})).settled(in), "c is the only node in another zone")
}

func TestAssess(t *testing.T) {
	half := judgeOf(t, stating(goal{Measure: Shards, Shares: []uint64{2, 2, 1}}))
	shares := map[string]float64{"a": 0.4, "b": 0.4, "c": 0.2}
	assert.Equal(t, &Report{Measure: Shards, Distance: 0.13, Shares: shares, Uneven: true},
		half.Assess(cluster(34, 33, 33)))
	assert.Zero(t, half.Assess(cluster(41, 40, 20)).Distance)
	assert.Equal(t, shares, half.Assess(cluster(0, 0, 0)).Shares)
	assert.False(t, judgeOf(t, stating(goal{Shares: []uint64{34, 33, 33}})).Assess(cluster(100, 0, 0)).Uneven)
	assert.True(t, judgeOf(t, stating(goal{Shares: []uint64{1, 0}})).Assess(cluster(2, 0)).Uneven)
	equal, unequal := judgeOf(t, stating(goal{Shares: []uint64{1, 1}})), cluster(10, 10)
	equal.IgnoresCapacity, unequal.Nodes[0].Weight = true, 400
	assert.True(t, equal.Assess(unequal).Uneven)
	assert.Nil(t, judgeOf(t, pluginapi.OneByOne{}).Assess(cluster(1)))
	broken := stater{goal: func(*input) (goal, error) { return goal{}, errors.New("no zone") }}
	assert.Contains(t, judgeOf(t, broken).Assess(cluster(1)).Error, "no zone")
}

// The bound must never call improbable what the binomial distribution does not.
func TestImprobableAgainstExactChances(t *testing.T) {
	logFactorial := func(n float64) float64 {
		l, _ := math.Lgamma(n + 1)
		return l
	}
	for _, n := range []float64{1, 10, 100, 400} {
		for _, p := range []float64{0.01, 0.3, 0.9} {
			tail := 0.0
			for k := n; k >= 0; k-- {
				ways := logFactorial(n) - logFactorial(k) - logFactorial(n-k)
				tail += math.Exp(ways + k*math.Log(p) + (n-k)*math.Log(1-p))
				if tail > 1.1e-6 || tail < 1e-8 {
					require.Equal(t, tail < 1e-8, isImprobable(k, n, p), "%v of %v at %v", k, n, p)
				}
			}
		}
	}
}

// The host empties a node that a rule does not prefer only after minutes. That makes no earlier move needless.
func TestLateEvacuationIsAnotherCause(t *testing.T) {
	for late, want := range map[bool]finding.Name{false: finding.NeedlessMoves, true: ""} {
		j, in := judgeOf(t, stating(goal{Measure: Shards})), cluster(10, 10)
		j.rebalanced(in, pluginapi.Plan{Moves: []pluginapi.Move{{Target: 1}}})
		for shard := range uint32(8) {
			j.Moved(model.Move{Shard: 10 + shard, From: "a", To: "b", Chosen: true, Optional: true, Copies: true})
		}
		j.idle = late
		for shard := range uint32(8) {
			j.Moved(model.Move{Shard: shard, From: "spot", To: "a", Chosen: true, Copies: true})
		}
		assert.Equal(t, want, j.settled(in).Name)
	}
}

func TestGoalThatKeepsTimingOutIsAnError(t *testing.T) {
	j := judgeOf(t, stater{goal: func(*input) (goal, error) { return goal{}, host.ErrBudget }})
	j.rebalanced(cluster(1), pluginapi.Plan{})
	for range maxTimeouts {
		require.False(t, j.conclude(true))
	}
	assert.True(t, j.conclude(true))
	assert.Error(t, j.Err())
	assert.Empty(t, j.Findings())
}
