// Package metrics exports a node's Prometheus metrics. Most are counted by the component that they describe, and read
// from it at each scrape. To add one, list it in definitions.go, report it in collect.go, and run `make golden`, which
// updates docs/reference/metrics.md.
//
// Goroutines: none. Collect runs on those of the scrape.
package metrics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/storage/replica"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/sharding"
)

// Metrics is the registry of one node.
type Metrics struct {
	registry *prometheus.Registry
	notes    *prometheus.CounterVec
	files    *prometheus.CounterVec
	workers  workerCounts
	descs    map[string]*prometheus.Desc
	sources  atomic.Pointer[Sources] // nil until the node is ready
}

// New returns the metrics of a node with the given types. It reports the sources once they are set.
func New(types []config.Type) *Metrics {
	m := &Metrics{
		registry: prometheus.NewRegistry(),
		descs:    map[string]*prometheus.Desc{},
		notes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "drover_coordinator_events_total",
			Help: "Coordinator events while this node was the leader, by kind.",
		}, []string{"kind"}),
		files: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "drover_strategy_file_changes_total",
			Help: "Changes to this node's strategy files, by outcome.",
		}, []string{"type", "outcome"}),
	}
	for _, d := range Definitions {
		m.descs[d.Name] = prometheus.NewDesc(d.Name, d.Help, d.Labels, nil)
	}
	for _, t := range types {
		for _, outcome := range swap.FileOutcomes {
			m.files.WithLabelValues(t.Name, string(outcome))
		}
	}
	m.registry.MustRegister(m, m.notes, m.files, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// SetSources sets the components that are read at each scrape.
func (m *Metrics) SetSources(s Sources) { m.sources.Store(&s) }

// Gatherer returns the registry.
func (m *Metrics) Gatherer() prometheus.Gatherer { return m.registry }

// CountNote counts something that the coordinator did.
func (m *Metrics) CountNote(c coordinator.Note) {
	m.notes.WithLabelValues(c.Kind).Inc()
	m.workers.add(c)
}

// CountFileChange counts a change of a strategy file.
func (m *Metrics) CountFileChange(t sharding.TypeName, o swap.FileOutcome) {
	m.files.WithLabelValues(string(t), string(o)).Inc()
}

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range Definitions {
		ch <- m.descs[d.Name]
	}
}

// Collect implements prometheus.Collector.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	if sources := m.sources.Load(); sources != nil {
		s := scrape{sources, m.descs, ch}
		s.dataPlane()
		var health replica.Health
		if s.Replicas != nil {
			health = s.Replicas.Health()
		}
		s.storage(health)
		s.replication(health)
		s.strategies()
		s.services()
		s.proxies()
		s.loadMetrics()
		s.routing()
		s.cluster()
		s.placement()
		s.workers(&m.workers)
		s.raft()
		s.transport()
		s.certificates()
		s.reloads()
		s.gossipKeys()
		s.overload()
		s.entityMessages()
	}
}
