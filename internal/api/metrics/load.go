package metrics

// loadMetrics reports the metrics that strategies see of this node. Keys and undeclared names never become labels.
func (s scrape) loadMetrics() {
	for _, m := range s.Data.Metrics() {
		if total, known := m.Total(); known {
			s.gauge("drover_load_metric", float64(total), string(m.Type), m.Name)
		}
	}
	for _, p := range s.Pollers {
		stats, t := p.Stats(), string(p.Type)
		s.flag("drover_load_report_failing", p.Problem() != nil, t)
		s.count("drover_load_polls_total", stats.Polls, t)
		s.count("drover_load_failed_polls_total", stats.Failures, t)
		s.count("drover_load_skipped_values_total", stats.Undeclared, t, "undeclared")
		s.count("drover_load_skipped_values_total", stats.Invalid, t, "invalid")
	}
}
