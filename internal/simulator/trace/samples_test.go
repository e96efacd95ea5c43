package trace

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/assert"
)

// sampled returns 20 samples of 12 entities, a minute apart. Some are missing.
func sampled(delay func(entity, minute int) int) string {
	text := []byte("time,entity,count,bytes\n")
	for minute := range 20 {
		for e := range 12 {
			if (e+minute)%7 != 6 {
				text = fmt.Appendf(text, "%d,u%d,%d,%d\n", 60*minute+delay(e, minute), e, 60*(e+minute), minute)
			}
		}
	}
	return string(text)
}

func TestSamplesWithAnOffsetPerEntity(t *testing.T) {
	want := mustRead(t, sampled(func(int, int) int { return 0 }), Options{Shards: 8})
	for name, delay := range map[string]func(e, minute int) int{
		"offset": func(e, _ int) int { return 5 * e },
		"jitter": func(e, minute int) int { return e * minute % 3 },
		"both":   func(e, minute int) int { return 4*e + e*minute%4 },
	} {
		got := mustRead(t, sampled(delay), Options{Shards: 8})
		assert.EqualValues(t, 1200, got.Seconds, name)
		assert.True(t, assert.ObjectsAreEqual(want.rates, got.rates), name)
		assert.True(t, assert.ObjectsAreEqual(want.sizes, got.sizes), name)
	}
}

func TestIrregularRowsAreNotSamples(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, gap := range []int{2, 5, 20, 60} {
		text := []byte("time,entity,count\n0,first,1\n599,last,1\n")
		for i := range 600 * 100 {
			if random.IntN(gap) == 0 {
				text = fmt.Appendf(text, "%d,u%d,3\n", i/100, i%100)
			}
		}
		assert.EqualValues(t, 600, mustRead(t, string(text), Options{Shards: 1}).Seconds, gap)
	}
}
