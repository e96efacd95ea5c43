// Package latency counts durations in fixed buckets. It takes no lock and allocates nothing, so the data path can
// observe every request; internal/api/metrics exports the counts.
package latency

import (
	"sync/atomic"
	"time"
)

// Bounds are the inclusive upper bounds of the buckets.
var Bounds = [...]time.Duration{
	100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 2500 * time.Millisecond, 5 * time.Second, 10 * time.Second, 30 * time.Second,
}

// Histogram is safe for concurrent use. The zero value is empty.
type Histogram struct {
	micros atomic.Uint64 // the sum; in nanoseconds, a busy node would overflow it within days
	counts [len(Bounds) + 1]atomic.Uint64
}

// Observe counts a duration.
func (h *Histogram) Observe(d time.Duration) {
	i := 0
	for i < len(Bounds) && d > Bounds[i] {
		i++
	}
	h.counts[i].Add(1)
	h.micros.Add(uint64((max(d, 0) + time.Microsecond/2) / time.Microsecond))
}

// Read returns the count of each bucket, followed by the count above all bounds, and the sum in seconds.
func (h *Histogram) Read() (counts []uint64, seconds float64) {
	counts = make([]uint64, len(h.counts))
	for i := range counts {
		counts[i] = h.counts[i].Load()
	}
	return counts, float64(h.micros.Load()) / 1e6
}
