package node

import (
	"context"
	"slices"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/cluster/workersettings"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/sharding"
)

// types turns the configured types into regions.
func (n *Node) types(ctx context.Context) ([]dataplane.Type, error) {
	var out []dataplane.Type
	for _, t := range n.cfg.Types {
		spec, err := n.strategies.Start(ctx, t)
		if err != nil {
			return nil, &StrategyError{Type: sharding.TypeName(t.Name), Strategy: t.Strategy, Err: err}
		}
		region := dataplane.Type{Info: n.regionOf(t)}
		region.Info.Strategy, region.Info.Findings = spec, swap.PolicyOf(t)
		if region.Info.Workers == nil {
			region.Kind = n.kindOf(t)
			region.Habits = entity.Habits{
				IdleAfter:      t.IdleTimeout,
				MaxLive:        t.MaxEntities,
				Remember:       t.Remember,
				ShardIdleAfter: t.ShardIdleTimeout,
				History:        t.History,
			}
		}
		out = append(out, region)
	}
	return out, nil
}

// regionOf returns how this node registers a type, apart from its strategy.
func (n *Node) regionOf(t config.Type) protocol.RegionInfo {
	g := protocol.RegionInfo{Type: sharding.TypeName(t.Name), NumShards: uint32(t.Shards)}
	rules, _ := selector.ParseRules(t.Require, t.Prefer) // they have been validated
	g.Require, g.Prefer = rules.Texts()
	if hasWorkers(t, n.kinds) {
		g.Workers = workersettings.Of(t)
		return g
	}
	g.Hosts = t.Role == "" || slices.Contains(n.cfg.Roles, t.Role)
	g.Role, g.Place = t.Role, t.Place.String()
	g.Expect = uint32(max(n.cfg.Raft.BootstrapExpect, 1))
	g.KeySeparator, g.ColocateWith = t.KeySeparator, sharding.TypeName(t.ColocateWith)
	g.Persistence = persistenceOf(t, n.kindOf(t))
	g.Standby, g.MinReplicas = uint8(max(t.Standby, 0)), minReplicasOf(t)
	if n.kindOf(t).Keeps() {
		g.DefaultStandby, g.DefaultMinReplicas = config.ReplicaDefaults(t)
	}
	return g
}

// reloadedRegions returns regionOf each type, as of the last reload.
func (n *Node) reloadedRegions() (regions []protocol.RegionInfo) {
	for _, t := range n.reloadedConfig().Types {
		regions = append(regions, n.regionOf(t))
	}
	return regions
}

// minReplicasOf returns what a region registers with: 0 for the default, which older cluster versions can store.
func minReplicasOf(t Type) uint8 {
	if t.MinReplicas <= 1 {
		return 0
	}
	return uint8(t.MinReplicas)
}
