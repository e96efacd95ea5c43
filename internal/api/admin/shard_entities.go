package admin

import (
	"context"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// ShardEntities lists the entities that a shard's owner has in memory. It neither allocates nor starts the shard.
func (a *shardAPI) ShardEntities(ctx context.Context, r spec.ShardRequest) (spec.ShardEntitiesView, error) {
	record, err := a.recordOf(r)
	if err != nil {
		return spec.ShardEntitiesView{}, err
	}
	view := spec.ShardEntitiesView{
		Type: r.Type, Shard: r.Shard, Node: session.NodeOf(record), Epoch: record.Epoch,
		State: record.Shown().String(), Warnings: a.monitor.StaleWarning(),
	}
	stats, err := a.statsOf(ctx, r.Type, record)
	if err != nil {
		return spec.ShardEntitiesView{}, &problem.Error{
			Kind: problem.Unavailable, Detail: err.Error(),
			Hint: fmt.Sprintf("try again; drover shard explain %s %d shows its owner", r.Type, r.Shard),
		}
	}
	// Only a list that is cut short needs the count.
	view.Entities = len(stats.IDs)
	if len(stats.IDs) == sharding.MaxStatsIDs && stats.Entities > len(stats.IDs) {
		view.Entities, view.Truncated = stats.Entities, true
	}
	view.IDs, view.EscapedIDs = spec.EncodeIDs(stats.IDs)
	return view, nil
}

// ShardStats asks a shard's owner what runs of it. It takes at most rpc.QueryTimeout.
func (a *shardAPI) ShardStats(
	ctx context.Context, t sharding.TypeName, s sharding.ShardID,
) (sharding.ShardStats, error) {
	if err := checkEntityType(a.shardMap, t); err != nil {
		return sharding.ShardStats{}, fmt.Errorf("%w: %w", sharding.ErrNoType, err)
	}
	num, err := a.shardMap.NumShards(t)
	if err == nil {
		err = sharding.CheckShard(t, s, num)
	}
	if err != nil {
		return sharding.ShardStats{}, err
	}
	home := a.shardMap.Record(t, s)
	if home.Shard != s {
		return sharding.ShardStats{}, fmt.Errorf("%w: the reshard has not split shard %d of %s from shard %d yet",
			sharding.ErrUnavailable, s, t, home.Shard)
	}
	if home.Owner.IsZero() {
		return sharding.ShardStats{}, fmt.Errorf(
			"%w: shard %d of %s has no owner yet: first send to it or take a ShardRef", sharding.ErrUnavailable, s, t)
	}
	stats, err := a.statsOf(ctx, t, home)
	if err != nil {
		return sharding.ShardStats{}, fmt.Errorf("%w: %w", sharding.ErrUnavailable, err)
	}
	return stats, nil
}

// statsOf asks the owner that a record names, if there is one. It takes at most rpc.QueryTimeout.
//
// This node may have missed an allocation or a move, and a former owner replies with whatever it still has in memory.
// So the leader confirms the record afterwards.
func (a *shardAPI) statsOf(
	ctx context.Context, t sharding.TypeName, home protocol.ShardRecord,
) (sharding.ShardStats, error) {
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	var h shardDetail
	if !home.Owner.IsZero() {
		if err := a.calls.Query(ctx, home.Owner, callShard, typeShard{t, home.Shard}, &h); err != nil {
			return sharding.ShardStats{}, fmt.Errorf("%s, which has shard %d of %s, does not reply: %w",
				home.Owner, home.Shard, t, err)
		}
	}
	if err := a.confirmOwner(ctx, t, home); err != nil {
		return sharding.ShardStats{}, err
	}
	stats := sharding.ShardStats{
		Shard: home.Shard, Owner: home.Owner, Epoch: h.Epoch, Resident: h.Epoch > 0, Entities: h.Entities,
	}
	for _, id := range h.IDs {
		stats.IDs = append(stats.IDs, string(id))
	}
	return stats, nil
}

// confirmOwner fails unless the leader has the same owner and epoch. A shard that loses its owner keeps its epoch.
func (a *shardAPI) confirmOwner(ctx context.Context, t sharding.TypeName, home protocol.ShardRecord) error {
	current, err := a.askLeader(ctx, shardQuery{Type: t, Shard: home.Shard})
	if err != nil {
		return fmt.Errorf("the owner of shard %d of %s cannot be confirmed: %s", home.Shard, t, problem.Detail(err))
	}
	if current.Record.Epoch != home.Epoch || current.Record.Owner != home.Owner {
		return fmt.Errorf("the owner of shard %d of %s has changed", home.Shard, t)
	}
	return nil
}

func (a *shardAPI) serveShard(_ context.Context, _ transport.Peer, ts typeShard) ([]byte, error) {
	var h shardDetail
	for _, s := range a.entities.Stats(ts.Type) {
		if s.Shard != ts.Shard {
			continue
		}
		ids := a.entities.EntityIDs(ts.Type, ts.Shard)
		h.Epoch, h.Entities = s.Epoch, len(ids)
		for _, id := range ids[:min(len(ids), sharding.MaxStatsIDs)] {
			h.IDs = append(h.IDs, []byte(id))
		}
	}
	return cbor.Marshal(h)
}

// recordOf returns a shard's record in this node's map. It fails if the shard's parent still serves its entities.
func (a *shardAPI) recordOf(r spec.ShardRequest) (protocol.ShardRecord, error) {
	pages, _ := a.shardMap.Records(r.Type)
	var shards uint32
	for _, page := range pages {
		shards += uint32(len(page))
	}
	record := a.shardMap.Record(r.Type, r.Shard)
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
	case record.Shard != r.Shard:
		return record, &problem.Error{
			Kind:   problem.Conflict,
			Detail: fmt.Sprintf("the reshard has not split shard %d from shard %d yet", r.Shard, record.Shard),
			Hint:   fmt.Sprintf("list its parent: drover shard entities %s %d", r.Type, record.Shard),
		}
	}
	return record, nil
}
