package lab

import (
	"errors"
	"slices"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// This file converts between a Cluster and the model.

// initialAge is that of a shard that has an owner at the start, in seconds.
const initialAge = 3600

// build makes a model of the worlds, and begins its first round.
func (p *modelRun) build() (err error) {
	first := p.worlds[0]
	c := first.c
	if c.s.Stoppable && len(c.standbys()) > 0 {
		return errors.New("shards with standbys are not stoppable: leave out one of the two")
	}
	required, preferred := c.rules.Texts()
	cluster := model.Spec{Require: required, CopyBudget: first.o.CopyBudget, Seed: c.s.Seed}
	for i, n := range c.s.Nodes {
		cluster.Nodes = append(cluster.Nodes, c.nodeSpec(i))
		if n.Load.Rate.Known { // the leader has heard from it
			cluster.Nodes[i].Silent = false
		}
		if n.State == pluginapi.StateAway {
			cluster.Away = append(cluster.Away, sharding.NodeID(n.Name))
		}
	}
	for i, w := range p.worlds {
		if len(w.c.s.Owners) > 0 {
			cluster.Types = append(cluster.Types, w.typeSpec(typeName(i)))
		}
	}
	p.model, err = model.New(p.ctx, cluster, p)
	if err != nil {
		return err
	}
	for i, n := range c.s.Nodes {
		node := p.model.Node(sharding.NodeID(n.Name))
		node.Silent = c.nodeSpec(i).Silent
		if s := first.o.Settle; s != nil && slices.Contains(s.FullDisks, n.Name) {
			p.model.FillDisk(node)
		}
	}
	p.model.MoveRounds = first.o.Handoff
	p.model.BeginRound()
	for _, t := range cluster.Types {
		w := p.worlds[typeIndex(t.Name)]
		p.model.OnMove = w.meter.count // these moves were decided before the simulation
		for _, b := range w.c.s.Busy {
			if b.Target != pluginapi.NoTarget {
				p.model.StartMove(t.Name, b.Shard, p.model.Node(sharding.NodeID(c.name(b.Target))))
			}
		}
		if len(preferred) > 0 {
			p.model.SetRule(t.Name, protocol.RulePrefer, preferred...)
		}
	}
	p.model.OnMove = p.moved
	p.setPins(nil)
	return nil
}

func (c *Cluster) nodeSpec(i int) model.NodeSpec {
	n := &c.s.Nodes[i]
	info := protocol.NodeInfo{
		Address: n.Addr, Roles: n.Roles, Zone: n.Zone, Version: n.Version, Capacity: max(n.Weight, 1),
		Tags: map[string]string{},
	}
	for _, tag := range n.Tags {
		info.Tags[tag.Key] = tag.Value
	}
	leaves := n.State == pluginapi.StateLeaving || n.State == pluginapi.StateDraining
	return model.NodeSpec{
		Name: sharding.NodeID(n.Name), Info: info, Coord: n.Coord,
		Draining: !c.candidate[i] && leaves, Excluded: !c.candidate[i] && !leaves,
		Silent: !c.candidate[i] && n.State == pluginapi.StateUnreachable,
	}
}

func (w *world) typeSpec(name sharding.TypeName) model.TypeSpec {
	s := &w.c.s
	t := model.TypeSpec{Name: name, Standbys: len(w.c.standbys()), Load: w.meter.reported}
	t.Proxy = t.Load.Bytes == nil && t.Load.Metric(pluginapi.MetricConnections) != nil
	t.Like = &protocol.RegionInfo{Place: "eager", Persistence: protocol.PersistEmbedded}
	w.vacant = w.c.vacant()
	if w.onDemand || len(w.vacant) > 0 {
		t.Like.Place = "on_demand"
	}
	if s.Stoppable {
		t.Like.Persistence, t.Proxy = "", false
	}
	t.Replicas, t.Load.Age = make([][]sharding.NodeID, len(s.Owners)), make([]uint32, len(s.Owners))
	if s.MaxMoves < uint64(min(len(s.Owners), coordinator.HomesPerQuestion)) {
		t.Strategy.MovesPass = uint32(s.MaxMoves)
	}
	columns := append([][]uint32{s.Owners}, w.c.standbys()...)
	for shard, owner := range s.Owners {
		for _, column := range columns {
			if owner == pluginapi.NoOwner || column[shard] == pluginapi.NoOwner {
				continue
			}
			if node := sharding.NodeID(s.Nodes[column[shard]].Name); !slices.Contains(t.Replicas[shard], node) {
				t.Replicas[shard] = append(t.Replicas[shard], node)
			}
		}
		t.Load.Age[shard] = initialAge + roundMillis/1000
		if s.Load.Age != nil && s.Load.Age[shard] != pluginapi.UnknownLoad {
			t.Load.Age[shard] = s.Load.Age[shard]
		}
	}
	for _, shard := range s.Waiting {
		if owner := s.OwnerOf(shard); owner != pluginapi.NoTarget && s.Nodes[owner].State != pluginapi.StateAway {
			t.Replicas[shard] = []sharding.NodeID{model.Unlisted}
		}
	}
	return t
}

// follow gives the worlds the model's placement, and removes the leaving nodes that hold nothing any more.
func (p *modelRun) follow() {
	if p.model.IdleRounds() > 0 && p.rounds[0].Number > 1 {
		return
	}
	for i, w := range p.worlds {
		if in := p.model.Machine.StrategyInput(typeName(i)); in != nil {
			w.showVacant(in)
			p.takePlacement(i, in)
		}
		w.noteVisits(p.rounds[0].Number)
	}
	first := p.worlds[0]
	for _, name := range slices.Clone(first.leaving) {
		node, pinned := p.model.Node(sharding.NodeID(name)), slices.Clone(first.c.s.Pinned)
		if held := p.model.Usage()[node]; node.IsUp() && held.Shards+held.Standbys == 0 {
			for _, w := range p.worlds {
				w.crash(name)
			}
			clear(first.seen) // its keys have the indexes of the nodes
			p.model.Remove(node)
			p.setPins(pinned)
		}
	}
}

// takePlacement copies the placement of an input, which lacks the nodes that are away.
func (p *modelRun) takePlacement(typ int, in *pluginapi.Snapshot) {
	s, index := &p.worlds[typ].c.s, make([]int, len(in.Nodes))
	for i := range in.Nodes {
		index[i] = s.NodeIndex(in.Nodes[i].Name)
	}
	convert := func(to, from []uint32) {
		for shard := range to {
			to[shard] = pluginapi.NoOwner
			if from != nil && from[shard] != pluginapi.NoOwner {
				to[shard] = uint32(index[from[shard]])
			}
		}
	}
	before := slices.Clone(s.Owners)
	convert(s.Owners, in.Owners)
	convert(s.Standby, in.Standby)
	convert(s.Standby2, in.Standby2)
	s.Waiting, s.Busy, s.Joining = in.Waiting, in.Busy, in.Joining
	for k, j := range s.Joining {
		s.Joining[k].Node = index[j.Node]
	}
	for _, shard := range s.Waiting {
		s.Owners[shard] = before[shard]
		if before[shard] == pluginapi.NoOwner { // its owner has crashed while a standby was away
			s.Owners[shard] = uint32(s.NodeIndex(string(p.model.AwaitedNode(typeName(typ), shard))))
		}
	}
	for k, b := range s.Busy {
		if b.Target != pluginapi.NoTarget {
			s.Busy[k].Target = index[b.Target]
		}
	}
}

// finish gives the worlds the model's placement and load, so that another simulation can go on from them.
func (p *modelRun) finish() {
	for i, w := range p.worlds {
		in := p.model.Machine.StrategyInput(typeName(i))
		if in == nil {
			continue
		}
		p.describe(w, in)
		p.takePlacement(i, in)
		// The coordinator has rounded the load. Concat copies a column, and gives nil for an empty one.
		l := &w.meter.reported
		w.c.s.Load = pluginapi.ShardLoads{
			Entities: slices.Concat(l.Entities), Rate: slices.Concat(l.Rate), Bytes: slices.Concat(l.Bytes),
			Read: slices.Concat(l.Read), Write: slices.Concat(l.Write), Work: slices.Concat(l.Work),
			RateFast: slices.Concat(l.RateFast), RateSlow: slices.Concat(l.RateSlow), Age: in.Load.Age,
			Metrics: mapMetrics(l.Metrics, slices.Clone),
		}
		for _, n := range in.Nodes {
			w.c.s.Nodes[w.c.s.NodeIndex(n.Name)].Load = n.Load
		}
	}
}
