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
	values  []uint32         // by shard, or pluginapi.UnknownLoad
	namedAt sharding.Instant // by a report or a backup
}

// describesWaiting reports whether a shard without an owner has a value, which nobody could report again.
func (c *column) describesWaiting(t *metadata.Type) bool {
	for i, owner := range t.Owners() {
		if owner == 0 && c.values[i] != pluginapi.UnknownLoad {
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
		loads.metrics = append(loads.metrics, &column{name: m.Name, values: unknown(len(loads.shards))})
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
			return r.now.Sub(c.namedAt) > columnExpiry && !c.describesWaiting(t)
		})
		for _, c := range loads.metrics {
			r.enterColumn(t, c, listed[c])
		}
	}
}

func (r *report) enterColumn(t *metadata.Type, c *column, m *protocol.Metric) {
	serves := func(i uint32) bool { return i < t.NumShards() && t.Owner(i) == r.slot && t.State(i) == protocol.Homed }
	unlisted, grants := pluginapi.UnknownLoad, r.grantsOf(t)
	if m != nil && m.Complete {
		unlisted = 0
	}
	for i := range t.UnorderedShardsOf(r.slot) { // unordered: each is entered alone
		if serves(i) && !r.justMoved(t, sharding.ShardID(i), grants[i]) {
			c.values[i] = unlisted
		}
	}
	if m == nil {
		return
	}
	for _, s := range m.Shards {
		if serves(uint32(s.Shard)) {
			c.values[s.Shard] = min(s.Value, maxFigure)
		}
	}
}

// restoreMetrics takes from a backup the values that are unknown.
func (lt *Table) restoreMetrics(now sharding.Instant, metrics []protocol.Metric) {
	for k := range metrics {
		t, c := lt.columnOf(&metrics[k], now)
		for _, s := range metrics[k].Shards {
			if c != nil && uint32(s.Shard) < t.NumShards() && c.values[s.Shard] == pluginapi.UnknownLoad {
				c.values[s.Shard] = min(s.Value, maxFigure)
			}
		}
	}
}

// ForgetMetrics makes the metrics of a shard unknown.
func (lt *Table) ForgetMetrics(t *metadata.Type, shard uint32) {
	for _, c := range lt.of(t).metrics {
		c.values[shard] = pluginapi.UnknownLoad
	}
}

// MetricsOf returns the metrics of a type, with the known values of some shards.
func (lt *Table) MetricsOf(t *metadata.Type, shards ...uint32) (metrics []protocol.Metric) {
	for _, c := range lt.columnsOf(t) {
		m := protocol.Metric{Type: t.Name(), Name: c.name}
		for _, i := range shards {
			if v := c.values[i]; v != pluginapi.UnknownLoad {
				m.Shards = append(m.Shards, protocol.ShardValue{Shard: sharding.ShardID(i), Value: v})
			}
		}
		metrics = append(metrics, m)
	}
	return metrics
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
func (lt *Table) fillMetrics(in *pluginapi.Snapshot, t *metadata.Type, followers []*metadata.Type) {
	for _, c := range lt.columnsOf(t) {
		in.Load.Metrics = append(in.Load.Metrics, pluginapi.ShardMetric{Name: c.name, Values: slices.Clone(c.values)})
	}
	for _, f := range followers {
		for _, c := range lt.columnsOf(f) {
			sums := in.Load.Metric(c.name)
			if sums == nil {
				sums = make([]uint32, t.NumShards())
				in.Load.Metrics = append(in.Load.Metrics, pluginapi.ShardMetric{Name: c.name, Values: sums})
			}
			for i := range f.NumShards() {
				j, v := t.LeadingShard(i), c.values[i]
				switch {
				case !follows(t, f, i), v == pluginapi.UnknownLoad && f.Owner(i) == 0: // it may never have been used
				case max(sums[j], v) == pluginapi.UnknownLoad:
					sums[j] = pluginapi.UnknownLoad
				default:
					sums[j] = sumOf(sums[j], v)
				}
			}
		}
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
