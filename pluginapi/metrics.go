package pluginapi

import "slices"

// The metrics that every proxy type has. The type's load setting declares others, which its servers report.
const (
	MetricConnections = "connections" // open connections and requests in progress; a move closes them
	MetricSent        = "sent"        // bytes a second that the servers send to clients
)

// ShardMetric is a named figure of each shard: the sum over its keys. It is a level, such as a number of players, and
// never a count of events since some start.
type ShardMetric struct {
	Name string // unique among the metrics of a snapshot
	// Values has one figure for each shard, at most UnknownLoad-1. UnknownLoad says that the figure is not known, as
	// after an election or failed polls. That is not the same as 0: the shard may be the busiest of all.
	Values []uint32
	// Scaled has the same figures in the unit Scale, rounded up. It is nil if Values is exact, and unless the strategy
	// has declared PartFractions. See ShardLoads.Scaled.
	Scaled []uint32
	Scale  Scale
}

// NodeMetric is a named figure of a node, for this type. If the shards have a metric of that name, it is the sum over
// the node's shards, and follows a move at once. Otherwise the node's server reported it, and it lags behind moves.
type NodeMetric struct {
	Name  string // unique among the metrics of a node
	Value uint64
}

// Metric returns the figure of each shard for a metric, or nil if the shards have no such metric.
func (l *ShardLoads) Metric(name string) []uint32 {
	for i := range l.Metrics {
		if l.Metrics[i].Name == name {
			return l.Metrics[i].Values
		}
	}
	return nil
}

// Metric returns the node's figure for a metric, which may be unknown.
func (n *Node) Metric(name string) Figure {
	for i := range n.Metrics {
		if n.Metrics[i].Name == name {
			return Known(n.Metrics[i].Value)
		}
	}
	return Figure{}
}

// keyed is an entry of a map with text keys.
type keyed interface{ key() string }

func (t Tag) key() string         { return t.Key }
func (m ShardMetric) key() string { return m.Name }
func (m NodeMetric) key() string  { return m.Name }

// inKeyOrder returns the entries in the order of their encoded keys. It copies them only if they are in another.
func inKeyOrder[T keyed](entries []T) []T {
	for i := 1; i < len(entries); i++ {
		if keyLess(entries[i].key(), entries[i-1].key()) {
			entries = slices.Clone(entries)
			slices.SortFunc(entries, func(a, b T) int { return compareKeys(a.key(), b.key()) })
			break
		}
	}
	return entries
}
