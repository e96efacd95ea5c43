package metrics

// proxies reports the proxy types of this node.
func (s scrape) proxies() {
	for t, p := range s.Proxies {
		stats := p.Stats()
		s.gauge("drover_proxy_connections", float64(stats.Clients), t, "client")
		s.gauge("drover_proxy_connections", float64(stats.Server), t, "server")
		s.count("drover_proxy_failed_releases_total", stats.FailedReleases, t)
		for outcome, n := range stats.Requests {
			s.count("drover_proxy_requests_total", n, t, outcome)
		}
		if answered, err := p.Health(); err != nil || !answered.IsZero() {
			s.flag("drover_service_up", err == nil, t)
		}
	}
}
