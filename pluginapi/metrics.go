package pluginapi

import (
	"math"
	"math/bits"
	"slices"
)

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

// PartFractions is the name by which a Reader asks for ShardMetric.Scaled. No other name includes it, nor does nil.
const PartFractions = "fractions"

// Scale is the unit of a column of figures, in millionths: 1 for millionths, and WholeScale for whole numbers.
type Scale uint64

// WholeScale is the scale of ShardMetric.Values.
const WholeScale Scale = 1_000_000

// Of converts a whole amount, such as a limit, to the scale. It rounds down, and stops at the largest number.
func (s Scale) Of(amount uint64) uint64 {
	high, low := bits.Mul64(amount, uint64(WholeScale))
	if high >= uint64(s) {
		return math.MaxUint64
	}
	scaled, _ := bits.Div64(high, low, uint64(s))
	return scaled
}

// Unit returns the value that the figure 1 stands for.
func (s Scale) Unit() float64 { return float64(s) / float64(WholeScale) }

// HasFractions reports whether any metric has scaled figures.
func (l *ShardLoads) HasFractions() bool { return l.countScaled() > 0 }

func (l *ShardLoads) countScaled() (n uint64) {
	for i := range l.Metrics {
		if l.Metrics[i].Scaled != nil {
			n++
		}
	}
	return n
}

// appendScaled appends the map of the metrics that have scaled figures.
func (l *ShardLoads) appendScaled(dst []byte) []byte {
	dst = appendHead(dst, majorMap, l.countScaled())
	for _, m := range inKeyOrder(l.Metrics) {
		if m.Scaled != nil {
			dst = appendHead(appendText(dst, m.Name), majorMap, 2)
			dst = appendUint(appendText(dst, "scale"), uint64(m.Scale))
			dst = appendUint32s(appendText(dst, "values"), m.Scaled)
		}
	}
	return dst
}

// scaledMetrics reads that map.
func (d *inputDecoder) scaledMetrics() (metrics []ShardMetric, err error) {
	err = d.fields(func(name string) error {
		m := ShardMetric{Name: d.keep(name)}
		err := d.fields(func(key string) (err error) {
			switch key {
			case "scale":
				var scale uint64
				scale, err = d.uint()
				m.Scale = Scale(scale)
			case "values":
				m.Scaled, err = d.uint32s()
			default:
				err = d.skip(0)
			}
			return err
		})
		metrics = append(metrics, m)
		return err
	})
	return metrics, err
}

// attachScaled adds scaled figures to the metrics of the same names. Those are in key order.
func (l *ShardLoads) attachScaled(scaled []ShardMetric) {
	for _, s := range scaled {
		k, found := slices.BinarySearchFunc(l.Metrics, s.Name, func(m ShardMetric, name string) int {
			return compareKeys(m.Name, name)
		})
		if found && len(s.Scaled) > 0 {
			l.Metrics[k].Scaled, l.Metrics[k].Scale = s.Scaled, s.Scale
		}
	}
}

// Scaled returns the most precise figures that the input has for a metric, and their scale. The figures are nil if the
// shards have no such metric. The scale may differ from one call to the next.
func (l *ShardLoads) Scaled(name string) ([]uint32, Scale) {
	for i := range l.Metrics {
		if m := &l.Metrics[i]; m.Name == name && m.Scaled != nil {
			return m.Scaled, m.Scale
		}
	}
	return l.Metric(name), WholeScale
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
			return sortedByKey(entries)
		}
	}
	return entries
}

// sortedByKey returns a sorted copy. It sorts indexes, so that a module links one sort for all types of entries.
func sortedByKey[T keyed](entries []T) []T {
	order := make([]int, len(entries))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return compareKeys(entries[a].key(), entries[b].key()) })
	sorted := make([]T, len(entries))
	for i, k := range order {
		sorted[i] = entries[k]
	}
	return sorted
}
