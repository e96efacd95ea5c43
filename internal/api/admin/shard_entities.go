package admin

import (
	"context"
	"fmt"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/data/dataplane"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// ShardEntities lists the entities that a shard's owner has in memory. It neither allocates nor starts the shard.
func (a *shardAPI) ShardEntities(ctx context.Context, r spec.ShardRequest) (spec.ShardEntitiesView, error) {
	record, err := a.recordOf(r)
	if err != nil {
		return spec.ShardEntitiesView{}, err
	}
	view := spec.ShardEntitiesView{
		Type: r.Type, Shard: r.Shard, Node: dataplane.NodeOf(record), Epoch: record.Epoch,
		State: record.Shown().String(), Warnings: a.monitor.StaleWarning(),
	}
	var stats sharding.ShardStats
	if !record.Owner.IsZero() {
		stats, err = a.ShardStats(ctx, r.Type, r.Shard)
	}
	if err == nil && (!stats.Resident || stats.Epoch != record.Epoch) {
		err = a.confirmEpoch(ctx, r, record.Epoch)
	}
	if err != nil {
		return spec.ShardEntitiesView{}, &problem.Error{
			Kind: problem.Unavailable, Detail: err.Error(),
			Hint: fmt.Sprintf("try again; drover shard explain %s %d shows its owner", r.Type, r.Shard),
		}
	}
	// An owner on v0.7.0 counts before it lists, so its count can differ from the length of a complete list.
	view.Entities = len(stats.IDs)
	if len(stats.IDs) == sharding.MaxStatsIDs && stats.Entities > len(stats.IDs) {
		view.Entities, view.Truncated = stats.Entities, true
	}
	view.IDs, view.EscapedIDs = spec.EncodeIDs(stats.IDs)
	return view, nil
}

// confirmEpoch fails unless the leader has the shard in that epoch. This node may have missed an allocation or a move,
// and a former owner replies like the owner of an idle shard, so only the leader can confirm that nothing runs.
func (a *shardAPI) confirmEpoch(ctx context.Context, r spec.ShardRequest, epoch sharding.Epoch) error {
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	current, err := a.Explain(ctx, r.Type, r.Shard)
	if err != nil {
		return fmt.Errorf("the owner of shard %d of %s cannot be confirmed: %s", r.Shard, r.Type, problem.Detail(err))
	}
	if current.Epoch != epoch {
		return fmt.Errorf("shard %d of %s has a new owner", r.Shard, r.Type)
	}
	return nil
}

// recordOf returns a shard's record in this node's map. It fails if the shard's parent still serves its entities.
func (a *shardAPI) recordOf(r spec.ShardRequest) (protocol.ShardRecord, error) {
	pages, _ := a.shardMap.Records(r.Type)
	var shards uint32
	for _, page := range pages {
		shards += uint32(len(page))
	}
	record := a.shardMap.Home(r.Type, r.Shard)
	switch {
	case shards == 0 || a.life.Stopping():
		return record, &problem.Error{
			Kind: problem.Unavailable, Detail: fmt.Sprintf("this node has no current shard map of %s", r.Type),
			Hint: "ask another node, or wait until drover ready succeeds",
		}
	case uint32(r.Shard) >= shards:
		return record, &problem.Error{
			Kind: problem.UnknownShard, Detail: fmt.Sprintf("type %q has the shards 0 to %d", r.Type, shards-1),
		}
	case record.Epoch > 0 && record.Shard != r.Shard:
		return record, &problem.Error{
			Kind:   problem.Conflict,
			Detail: fmt.Sprintf("the reshard has not split shard %d from shard %d yet", r.Shard, record.Shard),
			Hint:   fmt.Sprintf("list its parent: drover shard entities %s %d", r.Type, record.Shard),
		}
	}
	return record, nil
}
