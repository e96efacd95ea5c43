package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/droverhq/drover/internal/service/batcher"
	"github.com/droverhq/drover/sharding"
)

// services reports the service types that this node hosts.
func (s scrape) services() {
	for t, b := range s.Batchers {
		stats, status := b.Stats(), b.Status()
		s.flag("drover_service_up", status.Err == nil && status.Description != nil, t)
		s.gauge("drover_service_unreadable_states", float64(b.Unreadable.Load()), t)
		waiting := status.Waiting + s.Data.QueuedEntities(sharding.TypeName(t))
		s.gauge("drover_service_waiting_entities", float64(waiting), t)
		for i, n := range stats.Calls {
			s.count("drover_service_calls_total", n, t, batcher.CallLabels[i])
		}
		for i, n := range stats.Turns {
			s.count("drover_service_turns_total", n, t, batcher.TurnLabels[i])
		}
		for i, n := range stats.Effects {
			s.count("drover_service_effects_total", n, t, batcher.EffectLabels[i])
		}
		s.count("drover_service_fuel_total", stats.Fuel, t)
		s.histogram("drover_service_call_turns", batcher.TurnBuckets[:], stats.TurnBuckets[:],
			float64(stats.TurnsSent), t)
		s.histogram("drover_service_call_seconds", batcher.TimeBuckets[:], stats.TimeBuckets[:],
			stats.Time.Seconds(), t)
	}
}

// histogram reports counts that are not cumulative. The last is that of the values above all bounds.
func (s scrape) histogram(name string, bounds []float64, counts []uint64, sum float64, labels ...string) {
	buckets, total := make(map[float64]uint64, len(bounds)), uint64(0)
	for i, bound := range bounds {
		total += counts[i]
		buckets[bound] = total
	}
	s.ch <- prometheus.MustNewConstHistogram(s.descs[name], total+counts[len(bounds)], sum, buckets, labels...)
}
