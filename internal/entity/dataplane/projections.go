package dataplane

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/internal/entity/projection"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/sharding"
)

// This file is what indexes and feeds need from the data plane.

// followProjections takes the definitions from the map. It runs on the session's goroutine.
func (p *Plane) followProjections() {
	sets := map[sharding.TypeName]*projection.Set{}
	for _, t := range p.session.Types() {
		set, logged := p.Definitions(t), p.session.Projections(t)
		logged.Cluster = cmp.Or(logged.Cluster, p.session.ClusterID())
		if set.Logged.Revision != logged.Revision || set.Logged.Cluster != logged.Cluster {
			next, err := projection.NewSet(logged)
			if err == nil {
				set = next
			} else {
				p.cfg.Logger.Error("the indexes and feeds of a type stay as they are", "type", t, "error", err)
			}
		}
		sets[t] = set
		if local := p.Projections(t); local != nil {
			local.SetUnused(logged.Revision == 0)
			local.Define(set)
		}
	}
	p.definitions.Store(&sets)
}

// Definitions returns the indexes and feeds of a type, as this node's map has them. It never waits.
func (p *Plane) Definitions(t sharding.TypeName) *projection.Set {
	if sets := p.definitions.Load(); sets != nil && (*sets)[t] != nil {
		return (*sets)[t]
	}
	return &projection.Set{}
}

// Projections returns nil unless this node hosts the type, and its entities keep state.
func (p *Plane) Projections(t sharding.TypeName) *projection.Type {
	if s := p.shell(t); s != nil && s.runtime != nil {
		return s.runtime.Projections()
	}
	return nil
}

// ProjectionStatus describes all indexes and feeds on this node.
func (p *Plane) ProjectionStatus() (all []projection.Status) {
	for _, s := range p.shells() {
		if local := p.Projections(s.typ); local != nil {
			all = append(all, local.Status()...)
		}
	}
	slices.SortStableFunc(all, func(a, b projection.Status) int { return cmp.Compare(a.Type, b.Type) })
	return all
}

// Owners returns the layout of a type, and a function that returns the owner of a shard, or zero.
func (p *Plane) Owners(t sharding.TypeName) (*layout.Layout, func(sharding.ShardID) sharding.Member, error) {
	s, err := p.hostedRegion(t)
	if err != nil {
		return nil, nil, err
	}
	routes, err := p.Routes(t)
	return s.layout.Load(), routes.owner, err
}

// Allocate asks the leader to give shards an owner, as their first message would.
func (p *Plane) Allocate(t sharding.TypeName, shards []sharding.ShardID) {
	if len(shards) > 0 {
		p.ToLeader(&protocol.GetShardHome{Type: t, Shards: shards})
	}
}
