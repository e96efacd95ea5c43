package spec

import (
	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/sharding"
)

// The CBOR keys of these types are numbers, since one reply has them for thousands of workers.

// WorkerLoadView is the load of a worker's shards for one metric. A shard that is not measured counts as declared.
type WorkerLoadView struct {
	Metric   string  `json:"metric" cbor:"0,keyasint"`
	Sum      float64 `json:"sum" cbor:"1,keyasint,omitempty"`
	Declared int     `json:"declared,omitempty" cbor:"2,keyasint,omitempty"` // shards that count as declared
	Unknown  int     `json:"unknown,omitempty" cbor:"3,keyasint,omitempty"`  // shards that Sum leaves out
}

// HardLimitView is what a worker holds of a hard limit of the policy.
type HardLimitView struct {
	Of string `json:"of" cbor:"0,keyasint"` // a metric, or "#shards"
	// Used includes the shards on their way to the worker. Each counts with the larger of its measured and its
	// declared load, and the Unknown ones have neither.
	Used    float64 `json:"used" cbor:"1,keyasint,omitempty"`
	Unknown int     `json:"unknown,omitempty" cbor:"2,keyasint,omitempty"`
	Most    uint64  `json:"most" cbor:"3,keyasint,omitempty"`
}

// Exceeded reports whether the known load alone is above the limit.
func (v HardLimitView) Exceeded() bool { return v.Used > float64(v.Most) }

// HotShardView is one of the shards of a worker type with the most of a metric.
type HotShardView struct {
	Metric   string           `json:"metric"`
	Shard    sharding.ShardID `json:"shard" unless:"name"`
	Name     string           `json:"name,omitempty"`
	Node     sharding.NodeID  `json:"node"` // empty if it waits
	Value    float64          `json:"value"`
	Declared bool             `json:"declared,omitempty"` // it has not been measured
	Percent  float64          `json:"percent"`            // of the known load of its type
}

// MarshalJSON leaves out the number of a named shard.
func (v HotShardView) MarshalJSON() ([]byte, error) {
	type fields HotShardView
	return events.MarshalShard(fields(v), v.Shard, v.Name)
}

// ShardFiguresView has the load of a worker's shard. A metric that is in neither map is unknown.
type ShardFiguresView struct {
	Metrics  []string           `json:"metrics,omitempty"` // the type's load.metrics
	Measured map[string]float64 `json:"measured,omitempty"`
	Load     DeclaredLoad       `json:"load,omitempty"`
	// WorkerLoad and WorkerLimits are those of its owner.
	WorkerLoad   []WorkerLoadView `json:"workerLoad,omitempty"`
	WorkerLimits []HardLimitView  `json:"workerLimits,omitempty"`
}
