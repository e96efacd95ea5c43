package workload

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/host/harness/lab"
)

func TestCosts(t *testing.T) {
	// Both copy a percentage of the state.
	paced := func(imbalance float64, copied uint64, rounds int) Score {
		return Score{Imbalance: &Imbalance{Mean: imbalance}, Copied: copied, Stored: 100, rounds: rounds}
	}
	waiting := func(throughput, p99, failed float64, copied uint64) Score {
		s := paced(1, copied, 300)
		s.Served = &lab.Served{Throughput: throughput, P99: p99, Failed: failed}
		return s
	}
	trapped := waiting(9000, 1, 0, 0)
	trapped.Failures = 1
	restless := Score{Imbalance: &Imbalance{Mean: 1.02}, Disrupted: 3, rounds: 900}
	for name, tc := range map[string]struct {
		scores []Score
		costs  []float64
		ranks  []int
	}{
		"chasing hot spots":  {[]Score{paced(1.5, 600, 300), paced(1.7, 0, 300)}, []float64{2.1, 1.7}, []int{2, 1}},
		"moves copy nothing": {[]Score{restless, paced(1.04, 0, 900)}, []float64{1.12, 1.04}, []int{2, 1}},
		"copies are a rate":  {[]Score{paced(1, 600, 3000), paced(1, 100, 3)}, []float64{1.06, 1.1}, []int{1, 2}},
		"throughput":         {[]Score{waiting(100, 9, 0, 0), waiting(200, 9, 0, 50)}, []float64{2, 1.05}, []int{2, 1}},
		"p99":                {[]Score{waiting(100, 16, 0, 0), waiting(100, 1, 0, 0)}, []float64{2, 1}, []int{2, 1}},
		"failed messages":    {[]Score{waiting(100, 9, 0.5, 0), waiting(100, 9, 0, 0)}, []float64{2, 1}, []int{2, 1}},
		"a trap sets no bar": {[]Score{trapped, waiting(100, 9, 0, 0)}, []float64{0, 1}, []int{0, 1}},
	} {
		first, second := tc.scores[0], tc.scores[1]
		SetCosts([][]*Score{{&first}, {&second}, {nil}}, []*Score{&tc.scores[0], &tc.scores[1], nil})
		assert.Equal(t, tc.costs, []float64{tc.scores[0].Cost, tc.scores[1].Cost}, name)
		assert.Equal(t, tc.ranks, Rank(tc.scores), name)
	}
}

// A long, easy workload does not outvote what callers got in all.
func TestTotalCostFollowsTheTotalFigures(t *testing.T) {
	score := func(p99 float64, rounds int) *Score {
		return &Score{Imbalance: &Imbalance{Mean: 1}, Served: &lab.Served{Throughput: 100, P99: p99}, rounds: rounds}
	}
	totals := []*Score{score(160, 300), score(40, 300)}
	SetCosts([][]*Score{{score(200, 30), score(5, 270)}, {score(50, 30), score(10, 270)}}, totals)
	assert.Equal(t, []int{2, 1}, Rank([]Score{*totals[0], *totals[1]}))
}
