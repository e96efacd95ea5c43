package metrics

import (
	"github.com/droverhq/drover/internal/base/latency"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/sharding"
)

// latencies reports the histograms of a type. They start at zero, so that rate() sees the first failures too.
func (s scrape) latencies(t sharding.TypeName) {
	l := s.Data.Latencies(t)
	if l == nil {
		l = &dataplane.Latencies{}
	}
	for i, outcome := range dataplane.Outcomes {
		s.latency("drover_request_seconds", &l.Asks[i], string(t), outcome)
	}
	s.latency("drover_commit_seconds", &l.Commits, string(t))
	s.latency("drover_mailbox_wait_seconds", &l.Waits, string(t))
}

func (s scrape) latency(name string, h *latency.Histogram, labels ...string) {
	var bounds [len(latency.Bounds)]float64
	for i, d := range latency.Bounds {
		bounds[i] = d.Seconds()
	}
	counts, sum := h.Read()
	s.histogram(name, bounds[:], counts, sum, labels...)
}
