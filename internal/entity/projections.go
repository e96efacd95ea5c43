package entity

import (
	"context"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/projection"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// This file connects shards to their indexes and feeds.

// Projections returns nil unless Config.Projections is set and the entities keep state.
func (r *Runtime) Projections() *projection.Type { return r.projections }

func (r *Runtime) newProjections() *projection.Type {
	c := &r.cfg
	if !c.Projections || !c.Kind.Keeps() {
		return nil
	}
	return projection.NewType(projection.Config{
		Type: c.Type, NewKeeper: c.Kind.NewKeeper, Service: c.Service, Wall: c.Wall, Held: c.Held,
		Layout: r.splits.layout.Load, Logger: c.Logger,
		Shard: func(id sharding.ShardID) *projection.Shard {
			if s := r.shards.get(id); s != nil {
				return s.hosts.Projections
			}
			return nil
		},
		Shards: func() (all []*projection.Shard) {
			for _, s := range r.shards.all() {
				all = append(all, s.hosts.Projections)
			}
			return all
		},
	})
}

// ReadLog implements projection.Owner.
func (s *shard) ReadLog(ctx context.Context, log journal.Log, id string, q keeper.LogQuery) (keeper.LogPage, error) {
	return s.hosts.ReadStoredLog(ctx, log, id, q)
}
