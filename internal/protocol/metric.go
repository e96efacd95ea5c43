package protocol

import "github.com/droverhq/drover/sharding"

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
}

// ShardValue is the value of a Metric for one shard.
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
	for _, s := range m.Shards {
		total += uint64(s.Value)
	}
	return total, m.Complete
}
