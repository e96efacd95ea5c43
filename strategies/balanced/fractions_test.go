package balanced_test

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
)

// inFractions makes the input show the levels as thousandths, whose whole numbers are all 0. Its scale changes every
// few seconds.
func (m *metered) inFractions() {
	measure, thousandths := m.each, m.Load.Metrics[0].Values
	m.each = func() {
		measure()
		n := len(thousandths)
		metric := pluginapi.ShardMetric{Name: "cost", Values: make([]uint32, n), Scaled: make([]uint32, n)}
		factor := [...]uint32{1, 1000}[m.second/7%2]
		metric.Scale = pluginapi.Scale(1000 / factor)
		for i, v := range thousandths {
			metric.Scaled[i] = v * factor
		}
		m.Load.Metrics[0] = metric
	}
}

func TestFractionsAreBalancedInAnyScale(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	m := newMetered(t, r, 6, zipf(r, 120, 120, 0.6, 3000))
	m.inFractions()
	require.Greater(t, m.busiest(), 1.15)
	m.run(60)
	require.Less(t, m.busiest(), 1.1)
	r.Shuffle(len(m.levels), func(i, j int) { m.levels[i], m.levels[j] = m.levels[j], m.levels[i] })
	m.run(420)
	require.Less(t, m.busiest(), 1.1, "after the shift")
}

func TestMinRateIsInTheUnitOfTheMetric(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	m := newMetered(t, r, 6, zipf(r, 120, 120, 0.6, 3000))
	m.inFractions()
	configure(t, m.Snapshot, map[string]any{"traffic": "cost", "min_rate": 1})
	before := m.busiest()
	m.run(60)
	require.InDelta(t, before, m.busiest(), 1e-9)
}
