package search

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/pluginapi"
)

// byCost evens out the metric that its configuration names. Each field adds a mistake.
type byCost struct {
	balancer
	unknownIsZero, ignoresIt bool
}

func (byCost) metric(s *pluginapi.Snapshot) string {
	name, _ := s.Config.String("metric", "cost")
	return name
}

func (b byCost) Rebalance(s *pluginapi.Snapshot) (plan pluginapi.Plan, err error) {
	costs, p := slices.Clone(s.Load.Metric(b.metric(s))), s.Placement()
	if costs == nil || b.ignoresIt {
		return b.balancer.Rebalance(s)
	}
	sums := make([]float64, len(s.Nodes))
	for shard, owner := range s.Owners {
		if costs[shard] == pluginapi.UnknownLoad {
			costs[shard] = 0
			if owner != pluginapi.NoOwner && s.IsCandidate(int(owner)) && !b.unknownIsZero {
				return plan, nil
			}
		}
		if owner != pluginapi.NoOwner {
			sums[owner] += float64(costs[shard])
		}
	}
	load := func(n int, more float64) float64 { return (sums[n] + more) / float64(s.Nodes[n].Weight) }
	moved := map[int]bool{}
	for len(s.Busy) == 0 && len(s.Candidates) > 0 && uint64(len(plan.Moves)) < s.MaxMoves {
		best, to, bestGain := -1, 0, 0.0
		for shard, owner := range s.Owners {
			if !s.IsCandidate(int(owner)) || moved[shard] || !p.Movable(uint32(shard)) {
				continue
			}
			from, cost := int(owner), float64(costs[shard])
			n := slices.MinFunc(s.Candidates, func(x, y int) int { return cmp.Compare(load(x, cost), load(y, cost)) })
			gain := load(from, 0) - max(load(from, -cost), load(n, cost))
			if load(from, 0) > 1.15*load(n, cost) && gain > bestGain {
				best, to, bestGain = shard, n, gain
			}
		}
		if best < 0 {
			break
		}
		sums[s.Owners[best]] -= float64(costs[best])
		sums[to] += float64(costs[best])
		plan.Moves, moved[best] = append(plan.Moves, pluginapi.Move{Shard: uint32(best), Target: to}), true
	}
	return plan, nil
}

// costGoal names the metric in its goal.
type costGoal struct{ byCost }

func (b costGoal) Goal(s *pluginapi.Snapshot) (pluginapi.Goal, error) {
	return pluginapi.Goal{Metric: b.metric(s)}, nil
}

// byHeap evens out a figure that only nodes have. It waits for so many seconds after each move.
type byHeap struct {
	balancer
	wait uint32
}

func (b byHeap) Rebalance(s *pluginapi.Snapshot) (plan pluginapi.Plan, err error) {
	p, heaps, mean := s.Placement(), make([]float64, len(s.Nodes)), 0.0
	for _, n := range s.Candidates {
		heap := s.Nodes[n].Metric("heap")
		if !heap.Known || len(s.Busy) > 0 || slices.Min(s.Load.Age) < b.wait {
			return plan, nil
		}
		heaps[n], mean = float64(heap.Value), mean+float64(heap.Value)/float64(max(p.Homed, 1))
	}
	load := func(n int, more float64) float64 { return (heaps[n] + more) / float64(s.Nodes[n].Weight) }
	for shard, owner := range s.Owners {
		if !s.IsCandidate(int(owner)) || !p.Movable(uint32(shard)) {
			continue
		}
		to := slices.MinFunc(s.Candidates, func(x, y int) int { return cmp.Compare(load(x, mean), load(y, mean)) })
		fair := float64(p.Homed) * mean / totalWeight(s)
		if load(int(owner), 0) > max(fair, 1.15*load(to, mean)) {
			heaps[owner], heaps[to] = heaps[owner]-mean, heaps[to]+mean
			plan.Moves = append(plan.Moves, pluginapi.Move{Shard: uint32(shard), Target: to})
		}
	}
	return plan, nil
}

func totalWeight(s *pluginapi.Snapshot) (total float64) {
	for _, n := range s.Candidates {
		total += float64(s.Nodes[n].Weight)
	}
	return total
}

func TestHistoriesHaveTheMetricsThatAStrategyUses(t *testing.T) {
	for name, c := range map[string]struct {
		strategy pluginapi.Strategy
		keys     string // of a scenario
		want     metricNames
	}{
		"none":   {balancer{}, `config.zone = "z1"`, metricNames{}},
		"goal":   {costGoal{}, ``, metricNames{ofShards: []string{"cost"}}},
		"config": {byCost{}, `config = { metric = "tick", zone = "z1" }`, metricNames{ofShards: []string{"tick"}}},
		"among many": {byCost{}, `config = { metric = "tick", roles = ["` + strings.Join(strings.Split(
			"abcdefghijklmnopq", ""), `", "`) + `"] }`, metricNames{ofShards: []string{"tick"}}},
		"cluster":  {balancer{}, `load.metrics.tick = [1, ""]`, metricNames{ofShards: []string{"tick"}}},
		"workload": {balancer{}, `workload.node_metrics = ["heap"]`, metricNames{ofNodes: []string{"heap"}}},
	} {
		all, err := scenario.Parse(name, []byte("nodes = 1\nshards = 2\nop = 'play'\n"+c.keys), scenario.ToPlay)
		require.NoError(t, err)
		s := &searcher{ctx: t.Context(), strategy: lab.Native(name, c.strategy)}
		profiles, err := s.profiles(&Options{Scenarios: all})
		require.NoError(t, err)
		p := profiles[len(profiles)-1]
		require.NoError(t, s.probeMetrics(p))
		assert.Equal(t, c.want, p.metrics, name)
	}
}

func TestFindsMistakesWithMetrics(t *testing.T) {
	r := firstOf(t, lab.Native("zero", costGoal{byCost{unknownIsZero: true}}), finding.NeedlessMoves)
	assert.Contains(t, r.Detail, "unknown")
	assert.Contains(t, r.Scenario, `"mute"`)
	r = firstOf(t, lab.Native("counts", costGoal{byCost{ignoresIt: true}}), finding.OverloadedNode)
	assert.Contains(t, r.Detail, `metric "cost"`)

	o := Options{Seed: 1, Histories: 8, MaxShards: 60, Allow: []finding.Name{finding.StackedTypes}}
	results, err := Run(t.Context(), lab.Native("right", costGoal{}), o)
	require.NoError(t, err)
	assert.Empty(t, results)
}

func TestSheddingTwiceOnALateFigureIsFound(t *testing.T) {
	const text = "nodes = [{ name = 'a', load.metrics.heap = 1 }]\nshards = 1\nop = 'play'"
	all, err := scenario.Parse("heap", []byte(text), scenario.ToPlay)
	require.NoError(t, err)
	o := Options{Seed: 1, Histories: 4, MaxShards: 60, Scenarios: all, Allow: []finding.Name{finding.StackedTypes}}
	results, err := Run(t.Context(), lab.Native("patient", byHeap{wait: 240}), o)
	require.NoError(t, err)
	assert.Empty(t, results)
	o.Histories = 2
	results, err = Run(t.Context(), lab.Native("hasty", byHeap{}), o)
	require.NoError(t, err)
	require.NotEmpty(t, results)
	assert.Equal(t, finding.NeedlessMoves, results[0].Name)
}
