package protocol

import (
	"math"

	"github.com/droverhq/drover/sharding"
)

// Metric is a named level of a type, such as its connections or a figure that its servers report. Values are averages
// over about a minute. A node reports each metric that it measures, even while no value is known.
type Metric struct {
	Type   sharding.TypeName `cbor:"0,keyasint"`
	Name   string            `cbor:"1,keyasint"`
	Shards []ShardValue      `cbor:"2,keyasint,omitempty"`
	// Complete says that the sender's other shards have the value 0. Otherwise their values are unknown.
	Complete bool `cbor:"3,keyasint,omitempty"`
	// OfNode says that the metric describes the sender's server, and not its shards. Its value is Node, or unknown.
	OfNode bool    `cbor:"4,keyasint,omitempty"`
	Node   *uint64 `cbor:"5,keyasint,omitempty"`
	// Figures has the exact value of each of Shards. It is empty if theirs are exact. See Add and Figure.
	Figures []Figure `cbor:"6,keyasint,omitempty" since:"15"`
}

// Add appends the measured figure of a shard.
func (m *Metric) Add(shard sharding.ShardID, figure Figure) {
	if len(m.Figures) > 0 || !figure.IsWhole() {
		for _, earlier := range m.Shards[len(m.Figures):] {
			m.Figures = append(m.Figures, Figure(earlier.Value)*FigureOne)
		}
		m.Figures = append(m.Figures, figure)
	}
	m.Shards = append(m.Shards, ShardValue{Shard: shard, Value: figure.Whole()})
}

// Figure returns the figure of Shards[k].
func (m *Metric) Figure(k int) Figure {
	if len(m.Figures) == len(m.Shards) {
		return min(m.Figures[k], MaxFigure)
	}
	return Figure(min(m.Shards[k].Value, maxWhole)) * FigureOne
}

// MetricsUnder returns metrics as they may be sent under a cluster version. It does not change them.
func MetricsUnder(active uint8, metrics []Metric) []Metric {
	trimmed, _ := Trim(metricFields, active, &metrics)
	return *trimmed
}

var metricFields = FieldsOf[Metric]()

// ShardValue is the value of a Metric for one shard, rounded to a whole number.
type ShardValue struct {
	_     struct{} `cbor:",toarray"`
	Shard sharding.ShardID
	Value uint32
}

// Total returns the sender's value: that of its server, or the sum over its shards. It reports whether that is known.
func (m *Metric) Total() (total uint64, known bool) {
	if m.Node != nil {
		return *m.Node, true
	}
	var sum float64
	for k := range m.Shards {
		sum += m.Figure(k).Float()
	}
	return uint64(math.Round(sum)), m.Complete
}
