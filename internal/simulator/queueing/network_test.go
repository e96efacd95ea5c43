package queueing

import (
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// oneShardEach gives a type one equally popular shard on each node.
func oneShardEach(t Type, nodes []*Node) *Type {
	t.Cost, t.Owners, t.Demand = max(t.Cost, 1), nodes, slices.Repeat([]float64{1}, len(nodes))
	return &t
}

func playFor(seconds int, nodes []*Node, types ...*Type) *Tally {
	n, tally := New(1, types), &Tally{}
	for range seconds {
		n.Second(nodes, tally)
	}
	return tally
}

// exactThroughput is mean value analysis, which is exact for this network.
func exactThroughput(callers int, think float64, rates []float64) (throughput float64) {
	queues, times := make([]float64, len(rates)), make([]float64, len(rates))
	for n := 1; n <= callers; n++ {
		cycle := think
		for i, rate := range rates {
			times[i] = (1 + queues[i]) / rate / float64(len(rates))
			cycle += times[i]
		}
		throughput = float64(n) / cycle
		for i := range queues {
			queues[i] = throughput * times[i]
		}
	}
	return throughput
}

func TestThroughputIsThatOfQueueingTheory(t *testing.T) {
	for name, tc := range map[string]struct {
		callers int
		think   float64
		rates   []float64
	}{
		"light":         {50, 0.1, []float64{1000, 1000, 1000}},
		"no think time": {12, 0, []float64{1000, 1000, 1000}},
		"slow node":     {200, 0.1, []float64{1000, 1000, 250}},
		"scaled up":     {200, 1e-5, []float64{1e7, 1e7, 2.5e6}},
	} {
		var nodes []*Node
		for _, rate := range tc.rates {
			nodes = append(nodes, &Node{Rate: rate})
		}
		typ := oneShardEach(Type{Callers: tc.callers, Think: tc.think}, nodes)
		tally, want := playFor(60, nodes, typ), exactThroughput(tc.callers, tc.think, tc.rates)
		assert.InEpsilon(t, want, tally.Answered/tally.Seconds, 0.03, name)
		assert.InEpsilon(t, want/3, typ.Rate.Slow[2], 0.05, name)
	}
}

// Many callers that rarely send make an M/M/1 queue, whose latency is exponential with a mean of 1 / (μ - λ).
func TestLatencyAndSaturationOfOneQueue(t *testing.T) {
	nodes := []*Node{{Rate: 4000}}
	_, known := nodes[0].Saturation(0)
	assert.False(t, known)
	typ := oneShardEach(Type{Callers: 2000, Think: 1}, nodes)
	assert.InEpsilon(t, math.Log(100)/2000, playFor(60, nodes, typ).Quantile(0.99), 0.05)
	s, known := nodes[0].Saturation(0)
	require.True(t, known)
	assert.InEpsilonSlice(t, []float64{0.5, 2000, 250e-6, 250e-6, 1},
		[]float64{s.Busy, s.Handled, s.Service, s.Delay, typ.Work.Slow[0]}, 0.1)
	assert.Zero(t, s.Failures)
}

func TestOnlyItsOwnStickyCallersWaitForASlowNode(t *testing.T) {
	nodes := []*Node{{Rate: 10_000}, {Rate: 100}}
	typ := oneShardEach(Type{Callers: 100, Sticky: 100, Think: 0.1}, nodes)
	playFor(60, nodes, typ)
	assert.InEpsilonSlice(t, []float64{500, 100}, typ.Rate.Slow, 0.05)
}

func TestTypesShareANode(t *testing.T) {
	nodes := []*Node{{Rate: 1000}}
	cheap, costly := oneShardEach(Type{Callers: 5}, nodes), oneShardEach(Type{Callers: 5, Cost: 4}, nodes)
	playFor(60, nodes, cheap, costly)
	assert.InEpsilonSlice(t, []float64{200, 200}, []float64{cheap.Rate.Slow[0], costly.Rate.Slow[0]}, 0.05)
}

func TestFailuresAndTimeouts(t *testing.T) {
	nodes := []*Node{{Rate: 1000, Failing: 0.5}}
	tally := playFor(20, nodes, oneShardEach(Type{Callers: 4}, nodes))
	assert.InEpsilonSlice(t, []float64{1000 / 1.1, 1000 / 1.1}, []float64{tally.Answered / 20, tally.Failed / 20}, 0.05)
	s, _ := nodes[0].Saturation(0)
	assert.InDelta(t, 0.5, s.Failures, 0.03)

	for _, owner := range []*Node{nil, {Rate: 1e-9}} {
		nodes = slices.DeleteFunc([]*Node{owner}, func(n *Node) bool { return n == nil })
		tally = playFor(20, nodes, oneShardEach(Type{Callers: 3}, []*Node{owner}))
		assert.Equal(t, []float64{0, 3 * 20 / Timeout, Timeout},
			[]float64{tally.Answered, tally.Failed, tally.Quantile(0.99)})
	}
}
