package session

import (
	"iter"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Allocated iterates over the shards that are allocated to a node, in shard order.
func Allocated(shards Records) iter.Seq[*protocol.ShardRecord] {
	return func(yield func(*protocol.ShardRecord) bool) {
		for _, page := range shards {
			for i := range page {
				if r := &page[i]; r.Epoch > 0 && r.State != protocol.Unassigned && !yield(r) {
					return
				}
			}
		}
	}
}

// NodeOf returns the node that owns a shard, or the node that the shard waits for.
func NodeOf(s protocol.ShardRecord) sharding.NodeID {
	if s.State == protocol.Waiting {
		return s.Source.Node
	}
	return s.Owner.Node
}
