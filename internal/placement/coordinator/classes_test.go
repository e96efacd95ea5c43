package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Each class has its own memo, so none knows of the places that another has reserved for an exchange.
func TestExchangesOfClassesKeepAHardLimit(t *testing.T) {
	r := newNamedRig(t, nil, "eu", "eu", "us", "us")
	r.readTerms()
	require.Empty(t, r.ask(SwapStrategy{Type: "t", Spec: specOf("one free place")}).Err)
	r.put(slices.Concat(items("eu", 4, "zone=eu"), items("us", 4, "zone=us"), items("any", 8, ""))...)
	r.run(time.Minute)
	require.Equal(t, 16, r.running())
	heavy := map[uint32]bool{}
	for _, n := range r.byName() {
		heavy[n.Grant.Shard()] = n.on == r.workers[0] || n.on == r.workers[2]
	}
	for _, w := range r.workers {
		w.load = func(i uint32) float64 { return map[bool]float64{false: 10, true: 100}[heavy[i]] }
	}
	for end := r.at.Add(10 * time.Minute); r.at < end; r.tick() {
		for _, w := range r.workers {
			require.LessOrEqual(t, w.shards(), 4)
		}
	}
	starts, costs := r.starts(), map[*testWorker]float64{}
	r.run(5 * time.Minute)
	assert.Equal(t, starts, r.starts(), "it has settled")
	assert.Equal(t, 16, r.running())
	for _, n := range r.byName() {
		costs[n.on] += n.on.load(n.Grant.Shard())
	}
	for _, w := range r.workers {
		assert.EqualValues(t, 220, costs[w])
	}
	assert.Empty(t, r.m.Findings("t"))
}

// The workers of a new class have no figure, and those of other workers are hidden from its view.
func TestFirstNamesOfAClassKeepAHardLimit(t *testing.T) {
	r := newNamedRig(t, nil, "eu", "eu", "us")
	r.readTerms()
	require.Empty(t, r.ask(SwapStrategy{Type: "t", Spec: specOf("five")}).Err)
	r.put(items("us", 4, "zone=us")...)
	r.run(time.Minute)
	r.put(items("eu", 14, "zone=eu")...)
	for end := r.at.Add(3 * time.Minute); r.at < end; r.tick() {
		for _, w := range r.workers {
			require.LessOrEqual(t, w.shards(), 5)
		}
	}
	assert.Equal(t, 14, r.running())
	assert.Equal(t, "five", r.m.state.Type("t").StrategySpec().Source)
	assert.Empty(t, r.m.Findings("t"))
}
