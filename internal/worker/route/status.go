package route

import (
	"io"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// checkWindow is how long after a successful check of /readyz the router assumes a load balancer.
const checkWindow = 35 * time.Second

// statusHandler has a listener of its own, so that it hides none of the servers' paths.
func (r *Router) statusHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /readyz", r.ready)
	mux.Handle("GET /metrics", promhttp.HandlerFor(r.metrics(), promhttp.HandlerOpts{}))
	return mux
}

// ready does not depend on the nodes once there is a map, or their outage would take all routers out of service.
func (r *Router) ready(w http.ResponseWriter, _ *http.Request) {
	switch _, revision := r.table.version(); {
	case r.stopping.Load():
		http.Error(w, "the router is stopping", http.StatusServiceUnavailable)
	case revision == 0:
		http.Error(w, "the router has no shard map yet: see its log", http.StatusServiceUnavailable)
	default:
		r.checked.Store(new(time.Now()))    // machine clock: only intervals count
		_, _ = io.WriteString(w, "ready\n") // the client may be gone
	}
}

func (r *Router) metrics() *prometheus.Registry {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector())
	registry.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	add := promauto.With(prometheus.WrapRegistererWith(prometheus.Labels{"type": string(r.cfg.Type)}, registry))
	counter := func(name, help string, labels prometheus.Labels, value func() uint64) {
		add.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help, ConstLabels: labels},
			func() float64 { return float64(value()) })
	}
	counter("drover_route_responses_total", "Responses of servers that were passed on.", nil, r.answered.Load)
	counter("drover_route_repeats_total", "Attempts after one that no server has run.", nil, r.repeated.Load)
	for f := range failures {
		counter("drover_route_failures_total", "Requests that the router has answered itself.",
			prometheus.Labels{"reason": failures[f].code}, r.failures[f].Load)
	}
	gauge := func(name, help string, value func() int64) {
		add.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(value()) })
	}
	gauge("drover_route_waiting_requests", "Requests that wait for a server.", r.table.waiting.Load)
	gauge("drover_route_map_current", "1 while a node answers with the map.", func() int64 {
		if r.following.Load() {
			return 1
		}
		return 0
	})
	return registry
}
