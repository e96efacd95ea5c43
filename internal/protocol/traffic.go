package protocol

import (
	"math"
	"time"

	"github.com/droverhq/drover/sharding"
)

// Traffic holds a shard's exponentially weighted moving averages. The owner computes them. The leader keeps the last
// ones, and passes them to the next owner in StartShard.
type Traffic struct {
	Fast uint32 `cbor:"0,keyasint,omitempty"` // messages per 1000 s, over about 5 s
	Slow uint32 `cbor:"1,keyasint,omitempty"` // the same over about a minute
	Work uint32 `cbor:"2,keyasint,omitempty"` // µs of handler time per second, over about a minute
	// Span is the number of seconds that the averages cover, under all owners. At 0 they are provisional.
	Span uint32 `cbor:"3,keyasint,omitempty"`
}

// The time constants of Traffic.
const (
	fastWindow = 5 * time.Second
	slowWindow = time.Minute
)

// TrafficWeights returns the weights of a sample that covers interval, in averages that cover span before it. They are
// bias-corrected: time before the span has no weight, so the first sample has weight 1.
func TrafficWeights(span, interval time.Duration) (fast, slow float64) {
	if interval <= 0 {
		return 0, 0
	}
	weight := func(window time.Duration) float64 {
		return math.Expm1(-float64(interval)/float64(window)) / math.Expm1(-float64(span+interval)/float64(window))
	}
	return weight(fastWindow), weight(slowWindow)
}

// TypeLoad is the saturation of one type on a node, over about the last ten seconds.
type TypeLoad struct {
	Type     sharding.TypeName `cbor:"0,keyasint"`
	Busy     uint32            `cbor:"1,keyasint,omitempty"` // µs per second in which an entity ran or was ready to
	Handled  uint32            `cbor:"2,keyasint,omitempty"` // messages per 1000 s
	Service  uint32            `cbor:"3,keyasint,omitempty"` // µs that a message takes if it does not have to wait
	Delay    uint32            `cbor:"4,keyasint,omitempty"` // µs that it waits on top of that
	Failures uint32            `cbor:"5,keyasint,omitempty"` // thousandths of the messages
}

// EntityLoad is the estimated traffic of one entity.
type EntityLoad struct {
	Type  sharding.TypeName `cbor:"0,keyasint"`
	Shard sharding.ShardID  `cbor:"1,keyasint"`
	ID    []byte            `cbor:"2,keyasint"`
	Rate  uint32            `cbor:"3,keyasint"` // as Traffic.Fast
}

// LoadBackup holds the figures that would be lost with the leader's node. Other nodes keep it for the next leader.
type LoadBackup struct {
	Shards  []ShardLoad `cbor:"0,keyasint,omitempty"`
	Metrics []Metric    `cbor:"1,keyasint,omitempty"`
}
