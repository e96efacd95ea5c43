package entity

import (
	"sync"
	"time"

	"github.com/droverhq/drover/internal/entity/loadmeter"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// meter turns the counters of a runtime into averages.
type meter struct {
	hot     loadmeter.Hottest
	hotKeys loadmeter.Hottest // of shard keys, if the type has a separator

	mu       sync.Mutex
	reported sharding.Instant
	averages loadmeter.Averages
	metrics  loadmeter.Metrics

	saturation loadmeter.Saturation
}

// Report is the load of a runtime.
type Report struct {
	Entities int
	Backlog  int                   // messages in mailboxes
	Rate     float64               // messages a second, since the last report
	Shards   []protocol.ShardLoad  // in order; the others are idle and empty
	Hottest  []protocol.EntityLoad // by rate
	// HottestKeys is like Hottest, for shard keys.
	HottestKeys []protocol.EntityLoad
	Metrics     []protocol.Metric
}

// Report measures the load since the last call, which should be about a second ago.
func (r *Runtime) Report() (out Report) {
	m := r.meter
	m.mu.Lock()
	defer m.mu.Unlock()
	before, now := m.reported, r.cfg.Now()
	interval := max(now.Sub(before), time.Millisecond)
	m.reported = now

	var begun uint64
	var work time.Duration
	out.Backlog = r.Backlog()
	r.outliers.refresh(now)
	measured := r.Measure()
	for _, sample := range measured {
		out.Entities, begun, work = out.Entities+sample.Entities, begun+sample.Started, work+sample.Work
	}
	out.Shards = m.averages.Report(r.cfg.Type, r.generationOf, measured, now, interval)
	out.Rate, out.Hottest = float64(begun)/interval.Seconds(), m.hot.Report(r.cfg.Type, r.Has, interval, begun)
	out.HottestKeys = m.hotKeys.Report(r.cfg.Type, r.Has, interval, begun)
	if responses := r.cfg.Habits.Responses; responses != nil { // the workers see none of the traffic
		r.reportSaturation(responses.Take(interval))
		r.measureConnections(measured, now, interval)
	} else {
		r.reportSaturation(r.endPeriod(loadmeter.Period{Length: interval, Work: work, Started: begun}))
	}
	out.Metrics = m.metrics.Report(r.cfg.Type, r.generationOf, now)
	return out
}

// measureConnections adds a reading of both metrics of a proxy type; the meter's lock is held.
func (r *Runtime) measureConnections(active []Measured, now sharding.Instant, interval time.Duration) {
	open, sent := map[sharding.ShardID]float64{}, map[sharding.ShardID]float64{}
	for _, sample := range active {
		if s := r.shards.get(sample.Shard); s != nil {
			open[s.id], sent[s.id] = float64(s.connections.Load()), float64(s.sent.Swap(0))/interval.Seconds()
		}
	}
	r.meter.metrics.Add(loadmeter.Reading{Name: pluginapi.MetricConnections, Shards: open}, r.generationOf, now)
	r.meter.metrics.Add(loadmeter.Reading{Name: pluginapi.MetricSent, Shards: sent}, r.generationOf, now)
}

// Observe adds readings of the type's metrics. Any goroutine may call it.
func (r *Runtime) Observe(readings []loadmeter.Reading) {
	r.meter.mu.Lock()
	defer r.meter.mu.Unlock()
	for _, reading := range readings {
		r.meter.metrics.Add(reading, r.generationOf, r.cfg.Now())
	}
}

func (r *Runtime) generationOf(id sharding.ShardID) *loadmeter.Generation {
	if s := r.shards.get(id); s != nil {
		return &loadmeter.Generation{Epoch: s.epoch, Started: s.started}
	}
	return nil
}

// Inherit makes the averages of a shard continue from those of its previous owner. Any goroutine may call it, before or
// after Start.
func (r *Runtime) Inherit(epoch sharding.Epoch, l *protocol.ShardLoad) {
	r.meter.mu.Lock()
	defer r.meter.mu.Unlock()
	r.meter.averages.Inherit(epoch, l, r.cfg.Now())
}

// InheritMetrics is Inherit for the metrics of a shard.
func (r *Runtime) InheritMetrics(epoch sharding.Epoch, metrics []protocol.Metric) {
	r.meter.mu.Lock()
	defer r.meter.mu.Unlock()
	r.meter.metrics.Inherit(epoch, metrics, r.cfg.Now())
}

// split restarts the averages of a shard that has been split, and of its child.
func (m *meter) split(parent *shard, child sharding.ShardID, epoch sharding.Epoch, now sharding.Instant) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.averages.Reset(parent.id, parent.epoch)
	m.averages.Reset(child, epoch)
	m.metrics.Split(parent.id, child, epoch, now)
}

// addHot counts a sample for an entity, and for its shard key.
func (m *meter) addHot(c *cell, messages float64) {
	m.hot.Add(c.shard.id, c.id, messages)
	if separator := c.shard.rt.cfg.KeySeparator; separator != "" {
		m.hotKeys.Add(c.shard.id, sharding.ShardKey(c.id, separator), messages)
	}
}

// MostHot is the number of entities that a node reports.
const MostHot = loadmeter.MostHot
