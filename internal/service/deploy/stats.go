package deploy

import (
	"context"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/service/batcher"
)

// A host's recent counts cover the last minute, less up to one interval.
const sampleInterval = time.Minute / batcher.Intervals

// hostStats are a host's counters. Percentiles cannot be combined, so it reports its histogram.
type hostStats struct {
	Total  batcher.Stats `cbor:"0,keyasint"` // since the node started
	Recent batcher.Stats `cbor:"1,keyasint"` // of the active code
}

// sampleStats keeps the totals of the last minute and the history, until ctx ends.
func (h *Host) sampleStats(ctx context.Context) {
	ticker := time.NewTicker(sampleInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		h.mu.Lock()
		h.samples = append(h.samples, h.batcher.Stats())
		h.samples = h.samples[max(len(h.samples)-batcher.Intervals, 0):]
		h.batcher.NextInterval()
		h.recordHistory()
		h.mu.Unlock()
	}
}

// stats returns the counters; mu is held.
func (h *Host) stats() *hostStats {
	s := &hostStats{Total: h.batcher.Stats()}
	s.Recent = s.Total
	if len(h.samples) > 0 {
		s.Recent = combine(s.Total, h.samples[0], minus)
	}
	return s
}

func (s *hostStats) add(other hostStats) {
	s.Total, s.Recent = combine(s.Total, other.Total, plus), combine(s.Recent, other.Recent, plus)
}

func plus(a, b uint64) uint64  { return a + b }
func minus(a, b uint64) uint64 { return a - b }

// combine applies op to each pair of the counters that statsView reads.
func combine(a, b batcher.Stats, op func(a, b uint64) uint64) (out batcher.Stats) {
	each := func(out, a, b []uint64) {
		for i := range out {
			out[i] = op(a[i], b[i])
		}
	}
	each(out.Calls[:], a.Calls[:], b.Calls[:])
	each(out.Turns[:], a.Turns[:], b.Turns[:])
	each(out.Effects[:], a.Effects[:], b.Effects[:])
	each(out.TimeBuckets[:], a.TimeBuckets[:], b.TimeBuckets[:])
	return out
}

func statsView(s batcher.Stats) *spec.ServiceStatsView {
	calls := sumOf(s.Calls[:])
	return &spec.ServiceStatsView{
		Turns: sumOf(s.Turns[:]), Failed: s.Turns[batcher.TurnFailed], Bad: s.Turns[batcher.TurnBad],
		Unavailable: s.Turns[batcher.TurnUnavailable], FailedEffects: s.Effects[batcher.TurnFailed],
		Calls: calls, FailedCalls: calls - s.Calls[batcher.CallAnswered],
		P50Seconds: percentile(s.TimeBuckets[:], 50), P99Seconds: percentile(s.TimeBuckets[:], 99),
	}
}

// percentile returns the upper bound of the bucket that holds it, or nil if there are no calls or no such bound.
func percentile(buckets []uint64, percent uint64) *float64 {
	all, seen := sumOf(buckets), uint64(0)
	for i, bound := range batcher.TimeBuckets {
		seen += buckets[i]
		if seen > 0 && seen*100 >= all*percent {
			return &bound
		}
	}
	return nil
}

func sumOf(counts []uint64) (sum uint64) {
	for _, n := range counts {
		sum += n
	}
	return sum
}
