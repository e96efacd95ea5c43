package trend

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestJudge(t *testing.T) {
	const length = 900
	random := rand.New(rand.NewPCG(1, 2))
	noise := func(int) float64 { return 100 + 40*random.Float64() }
	teeth := func(i int) float64 { return float64(i % 70 * 3) }
	leak := func(i int) float64 { return float64(i) / 10 }
	spikes := func(i int) float64 { // in half of the last window
		if i > 700 && i%2 == 0 {
			return 1000
		}
		return 0
	}
	type shapes = []func(int) float64
	for name, c := range map[string]struct {
		sum  shapes
		rule Rule
		want Verdict
	}{
		"noise":             {shapes{noise}, Rule{}, Flat},
		"saw teeth":         {shapes{noise, teeth}, Rule{}, Flat},
		"late spikes":       {shapes{noise, spikes}, Rule{}, Flat},
		"warm-up":           {shapes{func(i int) float64 { return float64(min(i, 300)) }}, Rule{}, Flat},
		"shrinking":         {shapes{func(i int) float64 { return float64(length - i) }}, Rule{}, Flat},
		"leak":              {shapes{leak}, Rule{}, Grows},
		"leak under teeth":  {shapes{noise, teeth, leak}, Rule{}, Grows},
		"leak that is late": {shapes{func(i int) float64 { return float64(max(i-650, 0)) }}, Rule{}, Grows},
		"intended growth":   {shapes{leak}, Rule{PerSample: 0.1}, Flat},
		"twice as much":     {shapes{leak, leak}, Rule{PerSample: 0.1}, Grows},
		"below its limit":   {shapes{leak}, Rule{Limit: 90}, Filling},
		"beyond its limit":  {shapes{leak}, Rule{Limit: 89}, Grows},
	} {
		samples := make([]float64, length)
		for i := range samples {
			for _, shape := range c.sum {
				samples[i] += shape(i)
			}
		}
		c.rule.Slack = 20
		assert.Equal(t, c.want, Judge(samples, c.rule).Verdict, name)
	}
}

func TestShortSeriesDoesNotPass(t *testing.T) {
	assert.False(t, Judge(nil, Rule{}).Verdict.OK())
	assert.False(t, Judge(make([]float64, 17), Rule{}).Verdict.OK())
	assert.True(t, Judge(make([]float64, 18), Rule{}).Verdict.OK())
}
