package model

import (
	"slices"

	"github.com/droverhq/drover/internal/placement/load"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// setMetrics replaces the metrics of the shards.
func (t *Type) setMetrics(columns []pluginapi.ShardMetric) {
	t.metrics = nil
	for k, c := range columns {
		t.metrics = append(t.metrics, c.Name)
		figures := load.FiguresOf(&c)
		for i, sh := range t.shards {
			sh.metrics = append(sh.metrics[:k], figures[i])
		}
	}
}

// restoreMetrics takes a type's metrics from the captured reports. A shard without a running owner has the value 0,
// as it will once it has been allocated.
func (m *Model) restoreMetrics(t *Type) {
	var names []string
	figures := map[string][]protocol.Figure{}
	for _, n := range m.Owners(t.Name) {
		for _, metric := range n.reportedMetrics() {
			if metric.Type != t.Name || metric.OfNode {
				continue
			}
			if figures[metric.Name] == nil {
				names = append(names, metric.Name)
				figures[metric.Name] = m.unreportedValues(t)
			}
			for k, s := range metric.Shards {
				r, _ := m.State.Shard(t.Name, s.Shard)
				if r.Owner == n.Member {
					figures[metric.Name][s.Shard] = metric.Figure(k)
				}
			}
		}
	}
	var columns []pluginapi.ShardMetric
	for _, name := range names {
		m.estimateChildren(t, figures[name])
		columns = append(columns, load.ShardMetric(name, figures[name]))
	}
	t.setMetrics(columns)
}

// estimateChildren gives a shard that has been split off since the last report half of its parent's value, as the
// leader does.
func (m *Model) estimateChildren(t *Type, values []protocol.Figure) {
	half := len(values) / 2
	for parent, v := range values[:half] {
		r, _ := m.State.Shard(t.Name, sharding.ShardID(half+parent))
		isRecent := r.Split >= protocol.SplitSwitched && values[half+parent] == protocol.NoFigure
		if isRecent && v != protocol.NoFigure {
			values[parent], values[half+parent] = v-v/2, v/2
		}
	}
}

func (m *Model) unreportedValues(t *Type) []protocol.Figure {
	values := make([]protocol.Figure, len(t.shards))
	for i := range values {
		r, _ := m.State.Shard(t.Name, sharding.ShardID(i))
		if m.ByMember[r.Owner].IsUp() {
			values[i] = protocol.NoFigure
		}
	}
	return values
}

func (n *Node) reportedMetrics() []protocol.Metric {
	if n.Report == nil {
		return nil
	}
	return n.Report.Metrics
}

// emptyMetrics returns the metrics of a worker type, or for "" those of all other types, without values.
func (m *Model) emptyMetrics(worksOn sharding.TypeName) (metrics []protocol.Metric) {
	for _, name := range m.State.Types() {
		if name != worksOn && (worksOn != "" || m.Types[name].Workers) {
			continue
		}
		for _, metric := range m.Types[name].metrics {
			metrics = append(metrics, protocol.Metric{Type: name, Name: metric})
		}
	}
	return metrics
}

// serverMetrics returns the figures of a node's servers, which grow with its shards.
func (n *Node) serverMetrics(u *Usage) (metrics []protocol.Metric) {
	for _, metric := range n.reportedMetrics() {
		if metric.OfNode && metric.Node != nil {
			metric.Node = new(uint64(float64(*metric.Node) * float64(u.Shards+1) / float64(n.Reported.Shards+1)))
			metrics = append(metrics, metric)
		}
	}
	return metrics
}

// reportMetrics adds the known values of a shard to the report of its owner.
func (t *Type) reportMetrics(l *protocol.NodeLoad, shard sharding.ShardID) {
	if len(t.metrics) == 0 {
		return
	}
	own := l.Metrics[slices.IndexFunc(l.Metrics, func(m protocol.Metric) bool { return m.Type == t.Name }):]
	for k, v := range t.Shard(shard).metrics {
		if v != protocol.NoFigure {
			own[k].Add(shard, v)
		}
	}
}
