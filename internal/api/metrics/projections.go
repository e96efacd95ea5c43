package metrics

func (s scrape) projections() {
	for _, p := range s.Data.ProjectionStatus() {
		if p.IsFeed {
			s.gauge("drover_feed_lag_seconds", p.Lag.Seconds(), string(p.Type), p.Name)
			s.gauge("drover_feed_failing_changes", float64(p.Failing), string(p.Type), p.Name)
			s.count("drover_feed_delivered_total", p.Delivered, string(p.Type), p.Name)
		} else {
			s.gauge("drover_index_building_shards", float64(p.Building), string(p.Type), p.Name)
			s.gauge("drover_index_blocked_shards", float64(p.Failing), string(p.Type), p.Name)
		}
	}
}
