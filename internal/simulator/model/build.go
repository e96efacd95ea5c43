package model

import (
	"cmp"
	"context"
	"slices"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

const (
	leaseTTL = 5000 // ms
	// buildWall is the time of a built cluster, in ms since 1970. It exceeds the age of any shard.
	buildWall = 1 << 43
	// warmUpRounds limits the placement of the first standbys.
	warmUpRounds = 200
	// Unlisted is the owner of a shard that waits for a node which is not in the Spec.
	Unlisted sharding.NodeID = "\x00"
)

// Spec describes a cluster that does not exist. All nodes host all types.
type Spec struct {
	Nodes      []NodeSpec
	Away       []sharding.NodeID // those of Nodes that are stopped
	Types      []TypeSpec
	Require    string
	CopyBudget int
	Seed       uint64
	Wall       int64 // the time in ms since 1970; 0 is buildWall
}

// TypeSpec describes a type and its placement. It may have more shards than a real one.
type TypeSpec struct {
	Name     sharding.TypeName
	Strategy protocol.StrategySpec
	Standbys int
	Proxy    bool // its moves are charged by their connections
	// Replicas has the owner and the standbys of each shard. The host places missing standbys before the first round.
	Replicas [][]sharding.NodeID
	Load     pluginapi.ShardLoads
	// Like says where the state is, and when shards are placed. nil keeps it on the nodes' disks, and places eagerly.
	Like *protocol.RegionInfo
}

// New builds a cluster from the log entries that would have led to it. Play it in rounds.
func New(ctx context.Context, c Spec, s Strategies) (*Model, error) {
	cfg := roundConfig(sharding.Member{Node: Unlisted, Incarnation: incarnationOf("leader")}, c.CopyBudget)
	cfg.Seed, cfg.Off.ShardLimit = c.Seed, true
	m := newModel(ctx, &coordinator.Capture{Config: cfg}, newMachine(cfg), passive{})
	m.inRounds, m.startWall, m.now = true, cmp.Or(c.Wall, buildWall), 0 // a grant at instant 0 is no recent move
	m.apply(protocol.Entry{Kind: protocol.KindCreateCluster, CreateCluster: &protocol.CreateCluster{
		ClusterID: cfg.Self.Incarnation, Version: protocol.Version, Settings: protocol.Settings{LeaseTTL: leaseTTL},
	}})
	for _, t := range c.Types {
		like := cmp.Or(t.Like, &protocol.RegionInfo{Place: "eager", Persistence: protocol.PersistEmbedded})
		m.regions = append(m.regions, protocol.RegionInfo{
			Type: t.Name, NumShards: uint32(len(t.Replicas)), Hosts: true, Standby: uint8(t.Standbys),
			Place: like.Place, Persistence: like.Persistence, ExternalState: like.ExternalState || t.Proxy,
		})
		m.Types[t.Name] = &Type{Name: t.Name, Replicas: t.Standbys + 1, sized: true}
	}
	byName := map[sharding.NodeID]*Node{}
	for _, n := range append(slices.Clone(c.Nodes), NodeSpec{Name: Unlisted}) {
		n.Draining = false // or it could not be given its shards
		byName[n.Name] = m.SetNode(n)
	}
	for _, t := range c.Types {
		m.place(&t, byName)
	}
	for _, n := range filter(c.Nodes, func(n NodeSpec) bool { return n.Draining }) {
		m.SetNode(n)
	}
	for _, name := range append(slices.Clone(c.Away), Unlisted) {
		m.Stop(byName[name])
	}
	if c.Require != "" {
		for _, t := range c.Types {
			m.SetRule(t.Name, protocol.RuleRequire, c.Require)
		}
	}
	m.now, m.afterEvents = start, nil
	m.readTermsFrom(s)
	m.Elect()
	m.flush()
	if slices.ContainsFunc(c.Types, lacksStandbys) {
		m.warmUp()
	}
	m.strategies = s
	return m, m.Err
}

// place gives a type its strategy, its replicas and its load.
func (m *Model) place(t *TypeSpec, nodes map[sharding.NodeID]*Node) {
	t.Strategy.Digest = cmp.Or(t.Strategy.Digest, [32]byte{1}) // without one, it would not be called
	set := &protocol.SetStrategy{Type: t.Name, Spec: t.Strategy}
	m.apply(protocol.Entry{Kind: protocol.KindSetStrategy, SetStrategy: set})
	owners := &protocol.AssignHomes{Type: t.Name, Decision: protocol.Decision{Cause: protocol.CauseOperator}}
	standbys := &protocol.PlanStandbys{Type: t.Name}
	for i, replicas := range t.Replicas {
		id := sharding.ShardID(i)
		m.Types[t.Name].Shard(id).Exists = true
		if len(replicas) > 0 {
			owners.Homes = append(owners.Homes, protocol.Home{Shard: id, Owner: nodes[replicas[0]].Member})
		}
		if len(replicas) > 1 {
			stores := protocol.ShardStore{Shard: id, Epoch: 1, Store: nodes[replicas[1]].Info.Store}
			if len(replicas) > 2 {
				stores.Second = nodes[replicas[2]].Info.Store
			}
			standbys.Standbys = append(standbys.Standbys, stores)
		}
	}
	m.apply(protocol.Entry{Kind: protocol.KindAssignHomes, AssignHomes: owners})
	m.apply(protocol.Entry{Kind: protocol.KindPlanStandbys, PlanStandbys: standbys})
	for range t.Standbys { // each change of a set admits one
		sets := &protocol.ChangeSets{Type: t.Name}
		for _, s := range standbys.Standbys {
			r, _ := m.State.Shard(t.Name, s.Shard)
			change, _ := m.wantedSet(&r, m.ByMember[r.Owner], false)
			sets.Changes = append(sets.Changes, change)
		}
		m.apply(protocol.Entry{Kind: protocol.KindChangeSets, ChangeSets: sets})
	}
	m.Types[t.Name].SetLoad(&t.Load)
	for i, sh := range m.Types[t.Name].shards {
		sh.Age, sh.isNew = figureOf(t.Load.Age, i), false
	}
}

// lacksStandbys reports whether a type is to have standbys, and none is given.
func lacksStandbys(t TypeSpec) bool {
	return t.Standbys > 0 && !slices.ContainsFunc(t.Replicas, func(r []sharding.NodeID) bool { return len(r) > 1 })
}

// warmUp lets the host balance the standbys, as it would have in a cluster that has been running for a while.
func (m *Model) warmUp() {
	m.strategies = passive{hostPlacesStandbys: true}
	for k := 0; k < warmUpRounds && m.Err == nil && m.now.Sub(max(m.changedAt, start)) < 2*Round; k++ {
		m.renew(nil)
		m.tick(Round)
		m.flush()
	}
}

// passive stands in for the strategies before the first round. It allocates and moves nothing.
type passive struct{ hostPlacesStandbys bool }

func (passive) ResetMemos() {}

func (p passive) Call(ask coordinator.AskStrategy) (coordinator.StrategyAnswered, error) {
	reply := coordinator.StrategyAnswered{Ask: ask.Ask}
	reply.Homes.Nodes = slices.Repeat([]int{pluginapi.NoTarget}, len(ask.Shards))
	if !p.hostPlacesStandbys {
		reply.Plan.Standbys = []pluginapi.StandbyMove{}
	}
	return reply, nil
}
