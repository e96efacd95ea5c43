package node

import (
	"context"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

// listShards gives the shards of a type as a node shows them, all at once.
func listShards(ctx context.Context, n *Node, t sharding.TypeName) (spec.ShardsView, error) {
	v, err := n.admin.Shards(ctx, t)
	if err != nil {
		return v, err
	}
	for row := range v.Rows {
		one := *row
		if one.Entities != nil { // it holds until the next row
			entities := *one.Entities
			one.Entities = &entities
		}
		v.Shards = append(v.Shards, one)
	}
	return v, nil
}
