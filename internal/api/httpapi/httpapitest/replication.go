package httpapitest

import (
	"context"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

func healthyNodes() []spec.NodeHealthView {
	return []spec.NodeHealthView{{Node: "a", Standbys: 1}, {Node: "b", Standbys: 2}}
}

// Replication serves spec.Replication: one shard lacks a replica, and c does not reply.
func (n *Node) Replication(context.Context) (spec.ReplicationView, error) {
	return spec.ReplicationView{
		Types: []spec.TypeReplicationView{
			{Type: "counter", Standby: 2, MinReplicas: 2, Shards: 3, UnderReplicated: 1},
		},
		Nodes:    healthyNodes(),
		Silent:   []sharding.NodeID{"c"},
		Warnings: []string{"1 shard of counter is under-replicated"},
	}, n.Err
}
