package load

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

const (
	// maxColumns bounds the metrics of a type. Nodes declare different ones only during a deployment.
	maxColumns = 16
	// columnExpiry is how long a metric outlasts the last report that names it, unless a waiting shard needs it.
	columnExpiry = time.Minute
)

// column is one metric of a type's shards.
type column struct {
	name    string
	values  []protocol.Figure // by shard, or protocol.NoFigure
	namedAt sharding.Instant  // by a report or a backup
	review  review            // see stored.go
}

func unmeasured(n int) []protocol.Figure {
	return slices.Repeat([]protocol.Figure{protocol.NoFigure}, n)
}

// describesWaiting reports whether a shard without an owner has a value, which nobody could report again.
func (c *column) describesWaiting(t *metadata.Type) bool {
	for i, owner := range t.Owners() {
		if owner == 0 && c.values[i] != protocol.NoFigure {
			return true
		}
	}
	return false
}

// columnOf returns the column of a metric, which it adds if necessary, or nil if the metric has none.
func (lt *Table) columnOf(m *protocol.Metric, now sharding.Instant) (*metadata.Type, *column) {
	t := lt.state.Type(m.Type)
	if t == nil || m.OfNode {
		return nil, nil
	}
	loads := lt.of(t)
	k := slices.IndexFunc(loads.metrics, func(c *column) bool { return c.name == m.Name })
	if k < 0 {
		k = len(loads.metrics)
		if k == maxColumns {
			return nil, nil
		}
		loads.metrics = append(loads.metrics, &column{name: m.Name, values: unmeasured(len(loads.shards))})
	}
	loads.metrics[k].namedAt = now
	return t, loads.metrics[k]
}

// enterMetrics replaces the metrics of the sender's shards. A shard keeps its values while it moves, and until its new
// owner has had time to inherit them.
func (r *report) enterMetrics() {
	listed := map[*column]*protocol.Metric{}
	for k := range r.Metrics {
		if _, c := r.columnOf(&r.Metrics[k], r.now); c != nil {
			listed[c] = &r.Metrics[k]
		}
	}
	for _, t := range r.state.AllTypes() {
		loads := r.of(t)
		loads.metrics = slices.DeleteFunc(loads.metrics, func(c *column) bool {
			isConfigured := t.HasWorkers() && c.isStored(t) // the log drops it with the setting
			return r.now.Sub(c.namedAt) > columnExpiry && !isConfigured && !c.describesWaiting(t)
		})
		for _, c := range loads.metrics {
			r.enterColumn(t, c, listed[c])
		}
	}
}

func (r *report) enterColumn(t *metadata.Type, c *column, m *protocol.Metric) {
	serves := func(i uint32) bool { return i < t.NumShards() && t.Owner(i) == r.slot && t.State(i) == protocol.Homed }
	unlisted, grants := protocol.NoFigure, r.grantsOf(t)
	if m != nil && m.Complete {
		unlisted = 0
	}
	// Under a hard limit, the last figure stands until the owner has measured another.
	keepsLast := m != nil && !m.Complete && c.isStored(t)
	for i := range t.UnorderedShardsOf(r.slot) { // unordered: each is entered alone
		if !keepsLast && serves(i) && !r.justMoved(t, sharding.ShardID(i), grants[i]) {
			c.values[i] = unlisted
		}
	}
	if m == nil {
		return
	}
	for k, s := range m.Shards {
		if serves(uint32(s.Shard)) {
			c.values[s.Shard] = m.Figure(k)
		}
	}
}

// restoreMetrics takes from a backup the values that are unknown. It skips stored metrics, since it may have figures
// that the log has forgotten since. It skips names too, whose data may have changed, once a hard limit can do without.
func (lt *Table) restoreMetrics(now sharding.Instant, metrics []protocol.Metric) {
	for k := range metrics {
		t, c := lt.columnOf(&metrics[k], now)
		if c == nil || c.isStored(t) {
			continue
		}
		if t.Named() && lt.state.Version() >= protocol.VersionOfStoredFigures {
			continue
		}
		for j, s := range metrics[k].Shards {
			if uint32(s.Shard) < t.NumShards() && c.values[s.Shard] == protocol.NoFigure {
				c.values[s.Shard] = metrics[k].Figure(j)
			}
		}
	}
}

// ForgetMetrics makes the metrics of a shard unknown. The stored ones follow.
func (lt *Table) ForgetMetrics(t *metadata.Type, shard uint32) {
	for _, c := range lt.of(t).metrics {
		c.values[shard] = protocol.NoFigure
	}
}

// Figure returns a shard's figure for a metric, or protocol.NoFigure if it has not been measured.
func (lt *Table) Figure(t *metadata.Type, metric string, shard uint32) protocol.Figure {
	for _, c := range lt.columnsOf(t) {
		if c.name == metric {
			return c.values[shard]
		}
	}
	return protocol.NoFigure
}

// MetricsOf returns the metrics of a type, with the known values of some shards.
func (lt *Table) MetricsOf(t *metadata.Type, shards ...uint32) (metrics []protocol.Metric) {
	for _, c := range lt.columnsOf(t) {
		m := protocol.Metric{Type: t.Name(), Name: c.name}
		for _, i := range shards {
			if v := c.values[i]; v != protocol.NoFigure {
				m.Add(sharding.ShardID(i), v)
			}
		}
		metrics = append(metrics, m)
	}
	return protocol.MetricsUnder(lt.state.Version(), metrics)
}

// MetricsAt returns the metrics of all types, with the known values of at most limit shards of each that are in one of
// some slots.
func (lt *Table) MetricsAt(limit int, slots ...uint32) (metrics []protocol.Metric) {
	for _, t := range lt.state.AllTypes() {
		if lt.columnsOf(t) == nil {
			continue
		}
		var shards []uint32
		for i, owner := range t.Owners() {
			if len(shards) < limit && slices.Contains(slots, owner) {
				shards = append(shards, uint32(i))
			}
		}
		metrics = append(metrics, lt.MetricsOf(t, shards...)...)
	}
	return metrics
}

func (lt *Table) columnsOf(t *metadata.Type) []*column {
	if loads := lt.types[t]; loads != nil && len(loads.metrics) > 0 {
		return loads.metrics
	}
	return nil
}

// fillMetrics adds the metrics of a type and its followers to a strategy's input. Those of one name are summed, and a
// sum is unknown if one of its terms is.
func (lt *Table) fillMetrics(in *pluginapi.Snapshot, t *metadata.Type, followers []*metadata.Type, isLimited Limited) {
	var sums []metricSum
	for _, c := range lt.columnsWithDeclared(t, isLimited) {
		sums = append(sums, newMetricSum(c.name, c.values))
	}
	for _, f := range followers {
		for _, c := range lt.columnsOf(f) {
			k := slices.IndexFunc(sums, func(s metricSum) bool { return s.name == c.name })
			if k < 0 {
				k = len(sums)
				sums = append(sums, newMetricSum(c.name, make([]protocol.Figure, t.NumShards())))
			}
			for i := range f.NumShards() {
				mayBeUnused := c.values[i] == protocol.NoFigure && f.Owner(i) == 0
				if follows(t, f, i) && !mayBeUnused {
					sums[k].add(t.LeadingShard(i), c.values[i])
				}
			}
		}
	}
	for _, s := range sums {
		_, most := isLimited(s.name)
		in.Load.Metrics = append(in.Load.Metrics, s.metric(most))
	}
	for _, m := range in.Load.Metrics {
		if !slices.ContainsFunc(m.Values, func(v uint32) bool { return v != pluginapi.UnknownLoad }) {
			continue // it may turn out to describe nodes, so that one without shards does not have 0
		}
		sums, incomplete := make([]uint64, len(in.Nodes)), make([]bool, len(in.Nodes))
		for i, k := range in.Owners {
			if k != pluginapi.NoOwner {
				sums[k] += uint64(m.Values[i])
				incomplete[k] = incomplete[k] || m.Values[i] == pluginapi.UnknownLoad
			}
		}
		for k := range in.Nodes {
			if !incomplete[k] {
				in.Nodes[k].Metrics = append(in.Nodes[k].Metrics, pluginapi.NodeMetric{Name: m.Name, Value: sums[k]})
			}
		}
	}
}

// fillNodeMetrics adds what the application's code on a node reports as a whole, for a type and its followers.
func fillNodeMetrics(n *pluginapi.Node, report *protocol.NodeLoad, t *metadata.Type, followers []*metadata.Type) {
	for _, m := range report.Metrics {
		ofFollower := slices.ContainsFunc(followers, func(f *metadata.Type) bool { return f.Name() == m.Type })
		if m.Node == nil || m.Type != t.Name() && !ofFollower {
			continue
		}
		k := slices.IndexFunc(n.Metrics, func(o pluginapi.NodeMetric) bool { return o.Name == m.Name })
		if k < 0 {
			k, n.Metrics = len(n.Metrics), append(n.Metrics, pluginapi.NodeMetric{Name: m.Name})
		}
		n.Metrics[k].Value += *m.Node
	}
}
