package metrics

import "github.com/droverhq/drover/internal/entity/dataplane"

// overload reports what waits, what was refused, and the adaptive limits. The series of a type start at zero.
func (s scrape) overload() {
	for _, t := range s.Types() {
		stats, _ := s.Data.TypeStats(t)
		s.gauge("drover_mailbox_messages", float64(stats.Backlog), string(t))
		s.gauge("drover_predicted_wait_seconds", stats.PredictedWait.Seconds(), string(t))
		for i, reason := range dataplane.RefusalReasons {
			s.count("drover_overload_refused_total", stats.Refused[i], string(t), reason)
		}
		if l := stats.Service; l != nil {
			s.gauge("drover_service_limit_turns", float64(l.Size), string(t))
			s.gauge("drover_service_admitted_turns", float64(l.Held), string(t))
		}
	}
	store := s.Data.StoreLimit()
	s.gauge("drover_store_limit_writes", float64(store.Size))
	s.gauge("drover_store_admitted_writes", float64(store.Held))
}
