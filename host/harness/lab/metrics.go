package lab

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// Messages, as Options.Traffic, judges traffic by the rate of messages although the workload has metrics.
const Messages = "messages"

const (
	// averageStep is how far an average over a minute follows its figure in one round: 1 - e^(-2/60).
	averageStep = 0.032783899517994
	// inheritedRounds is how long a new owner reports the metrics of the previous one.
	inheritedRounds = 15
	// electionRounds is how long a new leader knows no metrics.
	electionRounds = 2
)

// Metric sets a named metric of shards. Each node's figure is the sum over its shards.
func (c *Cluster) Metric(name string, n uint32, shards ...uint32) *Cluster {
	l := &c.s.Load
	if l.Metric(name) == nil {
		l.Metrics = append(l.Metrics, pluginapi.ShardMetric{Name: name})
	}
	k := slices.IndexFunc(l.Metrics, func(m pluginapi.ShardMetric) bool { return m.Name == name })
	return setLoad(c, &l.Metrics[k].Values, pluginapi.UnknownLoad, n, shards)
}

// NodeMetric sets a metric that describes the servers of nodes, and that the shards do not have.
func (c *Cluster) NodeMetric(name string, value uint64, nodes ...string) *Cluster {
	return c.each(nodes, func(_ int, n *pluginapi.Node) {
		others := slices.DeleteFunc(slices.Clone(n.Metrics),
			func(m pluginapi.NodeMetric) bool { return m.Name == name })
		n.Metrics = append(others, pluginapi.NodeMetric{Name: name, Value: value})
	})
}

// mapMetrics returns the metrics with other values.
func mapMetrics(metrics []pluginapi.ShardMetric, f func([]uint32) []uint32) (out []pluginapi.ShardMetric) {
	for _, m := range metrics {
		out = append(out, pluginapi.ShardMetric{Name: m.Name, Values: f(m.Values)})
	}
	return out
}

// serverMetrics returns a copy of a node's metrics, without those that are sums over its shards.
func serverMetrics(n *pluginapi.Node, shards *pluginapi.ShardLoads) (own []pluginapi.NodeMetric) {
	for _, m := range n.Metrics {
		if shards.Metric(m.Name) == nil {
			own = append(own, m)
		}
	}
	return own
}

// showMetrics gives the nodes of an input their own metrics and the sums of their shards. It hides the figures of muted
// nodes, or of all.
func (c *Cluster) showMetrics(in *pluginapi.Snapshot, hideAll bool) {
	hidden := make([]bool, len(in.Nodes))
	for i := range in.Nodes {
		n := &in.Nodes[i]
		n.Metrics, hidden[i] = nil, hideAll || c.health[n.Name].muted
		if !hidden[i] {
			n.Metrics = serverMetrics(&c.s.Nodes[c.s.NodeIndex(n.Name)], &in.Load)
		}
	}
	for _, m := range in.Load.Metrics {
		for shard, owner := range in.Owners {
			if owner != pluginapi.NoOwner && hidden[owner] {
				m.Values[shard] = pluginapi.UnknownLoad
			}
		}
		for i, sum := range sumsByNode(in, m.Values) {
			if sum.Known {
				in.Nodes[i].Metrics = append(in.Nodes[i].Metrics, pluginapi.NodeMetric{Name: m.Name, Value: sum.Value})
			}
		}
	}
}

// sumsByNode sums a metric by owner. A sum is unknown if one of its terms is.
func sumsByNode(s *pluginapi.Snapshot, values []uint32) []pluginapi.Figure {
	sums := slices.Repeat([]pluginapi.Figure{pluginapi.Known(0)}, len(s.Nodes))
	for shard, owner := range s.Owners {
		if owner != pluginapi.NoOwner {
			sum := &sums[owner]
			sum.Value, sum.Known = sum.Value+uint64(values[shard]), sum.Known && values[shard] != pluginapi.UnknownLoad
		}
	}
	return sums
}

// metricState is what a meter needs to make metrics late or missing.
type metricState struct {
	options      *Options
	reconnecting map[uint32]reconnection // by shard
	averages     map[[2]string]float64   // of Options.NodeMetrics, by name and node
	knownFrom    int                     // the first round after an election in which metrics are known
}

// reconnection follows a shard whose clients a move has disconnected.
type reconnection struct {
	movedIn int     // the round
	missing float64 // the part of its metrics that their averages lack
}

// delayMetrics changes the reported metrics of a round. It removes those that only nodes report, and lowers those of
// shards whose clients are still reconnecting when the inherited values expire.
func (m *meter) delayMetrics() {
	m.reported.Metrics = slices.DeleteFunc(mapMetrics(m.reported.Metrics, slices.Clone),
		func(c pluginapi.ShardMetric) bool { return slices.Contains(m.options.NodeMetrics, c.Name) })
	for shard, r := range m.reconnecting { // unordered: each shard alone
		missing := 0.0
		if since := m.round - r.movedIn; since > inheritedRounds && since <= m.options.Reconnect {
			missing = 1
		}
		r.missing += float64((missing - r.missing) * averageStep)
		m.reconnecting[shard] = r
		for _, c := range m.reported.Metrics {
			if v := c.Values[shard]; v != pluginapi.UnknownLoad {
				c.Values[shard] = v - uint32(float64(v)*r.missing)
			}
		}
	}
	maps.DeleteFunc(m.reconnecting, func(_ uint32, r reconnection) bool {
		return m.round-r.movedIn > m.options.Reconnect && r.missing < 1e-3
	})
}

// averageNodeMetrics lets the figures of Options.NodeMetrics follow the present placement for one round.
func (m *meter) averageNodeMetrics() {
	for _, c := range m.actual.Metrics {
		if !slices.Contains(m.options.NodeMetrics, c.Name) {
			continue
		}
		for i, sum := range sumsByNode(&m.c.s, c.Values) {
			n := &m.c.s.Nodes[i]
			key := [2]string{c.Name, n.Name}
			average, continues := m.averages[key]
			if last := n.Metric(c.Name); !continues || !last.Known {
				average = float64(last.Or(sum.Value))
			}
			m.averages[key] = average + float64((float64(sum.Value)-average)*averageStep)
			m.c.NodeMetric(c.Name, uint64(math.Round(m.averages[key])), n.Name)
		}
	}
}

// trafficMetric returns the name of the metric by which traffic is judged, or "" for the rate of messages.
func (m *meter) trafficMetric() (string, error) {
	wanted, names := m.options.Traffic, []string{Messages}
	for _, c := range m.actual.Metrics {
		ofProxy := c.Name == pluginapi.MetricConnections || c.Name == pluginapi.MetricSent
		if c.Name == wanted || wanted == "" && !ofProxy {
			return c.Name, nil
		}
		names = append(names, c.Name)
	}
	if wanted != "" && wanted != Messages {
		return "", fmt.Errorf("traffic cannot be judged by %q, which the load lacks: name one of %q", wanted, names)
	}
	return "", nil
}
