package balanced_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/balanced"
)

// metered is a live cluster with equal requests, whose shards differ in the metric that it balances.
type metered struct {
	*live
	levels []float64               // the truth
	sample func(shard int) float64 // one second's measurement
	failed func(node uint32) bool  // its metric is unknown
}

func newMetered(t testing.TB, r *rand.Rand, nodes int, levels []float64) *metered {
	n := len(levels)
	m := &metered{live: newLive(t, r, nodes, 0, slices.Repeat([]float64{10}, n), make([]float64, n)), levels: levels}
	m.sample = func(shard int) float64 { return m.levels[shard] * (1 + 0.2*r.NormFloat64()) }
	m.failed = func(uint32) bool { return false }
	var err error
	m.Config, err = pluginapi.NewConfig(map[string]any{"traffic": "cost"})
	require.NoError(t, err)
	averages, values := make([]float64, n), make([]uint32, n)
	m.Load.Metrics = []pluginapi.ShardMetric{{Name: "cost", Values: values}}
	m.each = func() {
		weight := math.Expm1(-1.0/60) / math.Expm1(-float64(m.second)/60)
		for i := range averages {
			if age := int(m.Load.Age[i]); age >= 30 || age == m.second-1 { // a moved shard keeps its value at first
				averages[i] += weight * (max(m.sample(i), 0) - averages[i])
			}
			values[i] = uint32(averages[i] + 0.5)
			if m.failed(m.Owners[i]) {
				values[i] = pluginapi.UnknownLoad
			}
		}
	}
	return m
}

func (m *metered) busiest() float64 { return slices.Max(shares(m.Snapshot, m.levels)) }

// In any unit, a metric is evened out, and so is a later shift. Then nothing moves, whatever is lost or unknown.
func TestAMetricIsBalancedAndStaysSo(t *testing.T) {
	for seed, unit := range []float64{1, 1e3, 1e6} {
		r := rand.New(rand.NewPCG(uint64(seed), 0))
		m := newMetered(t, r, 6, zipf(r, 120, 120, 0.6, 3000*unit))
		m.run(60)
		require.Less(t, m.busiest(), 1.1, "unit %g", unit)
		r.Shuffle(len(m.levels), func(i, j int) { m.levels[i], m.levels[j] = m.levels[j], m.levels[i] })
		m.run(420)
		require.Less(t, m.busiest(), 1.1, "unit %g, after the shift", unit)

		moves := m.moves
		for node := range uint32(len(m.Nodes)) {
			m.failed = func(owner uint32) bool { return owner == node }
			m.run(30)
		}
		m.Memo, m.failed = nil, func(uint32) bool { return true }
		m.run(60)
		m.failed = func(uint32) bool { return false }
		m.run(360)
		assert.Equal(t, moves, m.moves, "unit %g", unit)
	}
}

// The first moves rest on young averages, so they may leave a node near the edge of its slack. Noise must not push it
// over that edge minutes later.
func TestASteadyMetricCausesNoLateMove(t *testing.T) {
	for seed := range uint64(12) {
		r := rand.New(rand.NewPCG(seed, 0))
		levels := make([]float64, 60)
		for shard := range levels {
			levels[shard] = 10 + 200*r.Float64() + []float64{1000, 0, 0}[shard%3]*r.Float64()
		}
		m := newMetered(t, r, 3, levels)
		m.sample = func(shard int) float64 { return levels[shard] * poisson(r, 4) / 4 }
		m.run(840)
		assert.Less(t, m.busiest(), 1.1, "seed %d", seed)
		assert.Less(t, m.lastMove, 240, "seed %d", seed)
	}
}

// A node whose metric is unknown holds up no other.
func TestAnUnmeasuredNodeIsLeftAlone(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	m := newMetered(t, r, 3, slices.Repeat([]float64{100}, 90))
	m.failed = func(node uint32) bool { return node == 0 }
	join(m.Snapshot)
	m.run(30)
	assert.InDeltaSlice(t, []float64{4.0 / 3, 0.89, 0.89, 0.89}, shares(m.Snapshot, m.levels), 0.06)
}

// Load that is gone before a move could help is noise, also in a type that is too large for a full memo.
func TestShortLivedLoadMovesLittle(t *testing.T) {
	for _, shards := range []int{240, 7000} {
		r := rand.New(rand.NewPCG(1, 0))
		m := newMetered(t, r, 8, make([]float64, shards))
		m.rate, m.MaxMoves = make([]float64, shards), 8
		m.sample = func(int) float64 {
			if r.IntN(shards) >= 3 {
				return 0
			}
			return 1e6 * r.ExpFloat64()
		}
		m.run(400)
		learning := m.moves
		m.run(500)
		assert.Less(t, m.moves-learning, 30, "%d shards", shards)
	}
}

func TestShardsWithFewConnectionsMoveFirst(t *testing.T) {
	s := smooth(even(cluster(2, 40), 100, 0))
	join(s)
	connections := make([]uint32, 40)
	for i, rank := range rand.New(rand.NewPCG(1, 0)).Perm(20) {
		connections[2*i], connections[2*i+1] = uint32(rank), uint32(rank)
	}
	s.Load.Metrics = []pluginapi.ShardMetric{{Name: pluginapi.MetricConnections, Values: connections}}
	moves := plan(t, s).Moves
	require.Len(t, moves, 13)
	for _, m := range moves {
		assert.Less(t, connections[m.Shard], uint32(7))
	}
}

// A node's own figure lags behind moves, so it decides nothing.
func TestMetricsOfNodesAreIgnored(t *testing.T) {
	s := smooth(even(cluster(3, 60), 100, 0))
	s.Config, _ = pluginapi.NewConfig(map[string]any{"traffic": "heap"})
	for i := range s.Nodes {
		s.Nodes[i].Metrics = []pluginapi.NodeMetric{{Name: "heap", Value: uint64(1000 * i)}}
	}
	assert.Empty(t, plan(t, s).Moves)
	goal, err := balanced.Strategy{}.Goal(s)
	require.NoError(t, err)
	assert.Empty(t, goal.Metric)

	s.Load.Metrics = []pluginapi.ShardMetric{{Name: "heap", Values: make([]uint32, 60)}}
	goal, err = balanced.Strategy{}.Goal(s)
	require.NoError(t, err)
	assert.Equal(t, "heap", goal.Metric)
}
