package pluginapi

import (
	"math"
	"math/bits"
	"slices"
)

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
