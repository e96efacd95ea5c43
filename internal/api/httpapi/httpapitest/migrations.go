package httpapitest

import (
	"context"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

// Migrations serves spec.Migrations: a copies two shards to d, and c does not answer.
func (n *Node) Migrations(context.Context) (spec.MigrationsView, error) {
	return spec.MigrationsView{
		Migrations: []spec.MigrationView{
			{
				Type: "counter", Shard: 0, From: "a", To: "d",
				Purpose: spec.PurposeStandby, Phase: spec.PhasePaused,
				Bytes: 512, Total: 2048, Note: "the disk of d is busy",
			},
			{
				Type: "counter", Shard: 1, From: "a", To: "d",
				Purpose: spec.PurposeMove, Phase: spec.PhaseCopying,
				Bytes: 256 << 20, Total: 1 << 30, Rate: 8 << 20, SecondsLeft: new(uint64(96)),
			},
		},
		Silent: []sharding.NodeID{"c"},
	}, n.Err
}
