package latency

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestBoundsAreInclusive(t *testing.T) {
	var h Histogram
	for _, d := range []time.Duration{-time.Second, Bounds[0], Bounds[0] + 1, 30 * time.Second, time.Minute} {
		h.Observe(d)
	}
	want := make([]uint64, len(Bounds)+1)
	want[0], want[1], want[len(Bounds)-1], want[len(Bounds)] = 2, 1, 1, 1
	counts, seconds := h.Read()
	assert.Equal(t, want, counts)
	assert.InDelta(t, 90.0002, seconds, 1e-9)
	assert.Zero(t, testing.AllocsPerRun(10, func() { h.Observe(time.Second) }))
}
