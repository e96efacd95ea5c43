package lab

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/pluginapi"
)

// ResetMemos implements model.Strategies. The event Elect has done it.
func (*modelRun) ResetMemos() {}

// Call implements model.Strategies.
func (p *modelRun) Call(ask coordinator.AskStrategy) (coordinator.StrategyAnswered, error) {
	i := typeIndex(ask.Type)
	w, in, reply := p.worlds[i], ask.Input, coordinator.StrategyAnswered{Ask: ask.Ask}
	p.describe(w, in)
	var a *Answer
	h, err := w.s.ready(p.ctx, way{w.s.by.Engine, string(in.Config)})
	if err == nil {
		shown := in
		if w.s.Native() {
			shown = privateCopy(in)
		}
		// A rebalance that lacks a part goes wrong round after round, so a sample is enough.
		result := w.s.call(p.ctx, h, ask.Op, shown, ask.Shards, 0, ask.Op == pluginapi.OpAllocate || in.Seed%8 == 0)
		reply.MostShards = h.MostShards()
		a, reply.Homes, reply.Plan = answer(result, ask.Op, in, ask.Shards), result.Homes, result.Plan
		rules := w.rules(p.ctx, h, in)
		if rules != nil && rules.Bind() {
			reply.Terms = rules
		}
	} else {
		a, p.err = refused(ask.Op, err)
	}
	if err := cmp.Or(p.err, p.ctx.Err()); err != nil {
		return reply, err
	}
	about := w.c
	if a.Err != nil {
		about = FromSnapshot(in)
		reply.Failure = &coordinator.StrategyFailure{Verdict: a.Verdict.String(), Detail: a.Err.Error()}
	}
	w.run.note(&p.rounds[i], a, about)
	w.c.remember(a)
	w.run.Memo = w.run.Memo || len(a.Memo) > 0
	w.meter.answered(a)
	if w.o.countReturns && !in.Stoppable {
		p.noteReturns(a)
	}
	if p.judge != nil && i == 0 {
		p.judge.Called(&ask, &reply)
	}
	return reply, nil
}

// noteReturns counts it as a move if a rebalance frees a shard, and allocate returns it to its owner. The coordinator
// skips that for the simulated type, which has state. It would restart the shard of a type that has none.
func (p *modelRun) noteReturns(a *Answer) {
	if a.Op == pluginapi.OpRebalance {
		p.freed = map[uint32]string{}
	}
	for _, m := range a.Moves {
		if m.To == "" {
			p.freed[m.Shard] = m.From
		}
	}
	for _, h := range a.Homes {
		if owner, freed := p.freed[h.Shard]; freed && h.Node == owner {
			p.rounds[0].Moves = append(p.rounds[0].Moves, Move{Shard: h.Shard, From: owner, To: owner})
		}
		delete(p.freed, h.Shard)
	}
}

// describe completes the coordinator's input with what only a simulation can state, such as a weight of 0. It hides
// the figures that the workload lacks.
func (p *modelRun) describe(w *world, in *pluginapi.Snapshot) {
	s, load, has := &w.c.s, &in.Load, &w.meter.reported
	in.Type, in.Now, in.Revision, in.Seed, in.Config, in.Memo = s.Type, s.Now, s.Revision, s.Seed, s.Config, s.Memo
	in.MaxMoves, in.Stoppable, in.MaxShards = min(in.MaxMoves, s.MaxMoves), s.Stoppable, s.MaxShards
	n := len(in.Owners)
	load.Entities, load.Rate = column(load.Entities, has.Entities, n), column(load.Rate, has.Rate, n)
	load.RateFast, load.RateSlow = column(load.RateFast, has.RateFast, n), column(load.RateSlow, has.RateSlow, n)
	load.Read, load.Write = column(load.Read, has.Read, n), column(load.Write, has.Write, n)
	load.Work, load.Bytes = column(load.Work, has.Work, n), column(load.Bytes, has.Bytes, n)
	w.c.showMetrics(in, w.meter.round < w.meter.knownFrom)
	w.showVacant(in)
	var stored uint64
	for _, size := range has.Bytes {
		stored += size
	}
	for i := range in.Nodes {
		node := &in.Nodes[i]
		given := &s.Nodes[s.NodeIndex(node.Name)]
		node.Incarnation, node.Weight = given.Incarnation, given.Weight
		if node.State != pluginapi.StateDraining || given.State != pluginapi.StateUp { // otherwise a rule drains it
			node.State = given.State
		}
		if len(p.worlds) == 1 {
			addOtherTypes(&node.Load, &given.Load, w.others[node.Name])
		}
		reported := node.Load
		node.Load = w.meter.nodeLoad(&reported, given.Load)
		if w.o.Settle != nil && w.o.Workload != nil {
			deriveUsage(node, &reported, stored)
		}
	}
}

// column returns the figures that the coordinator has, or nil if the workload has none.
func column[T uint32 | uint64](known, workload []T, shards int) []T {
	switch {
	case len(workload) == 0:
		return nil
	case known == nil:
		return slices.Repeat([]T{^T(0)}, shards)
	}
	return known
}

// addOtherTypes adds the load that a cluster states for types which are not simulated.
func addOtherTypes(l, given *pluginapi.NodeLoad, shards uint64) {
	rate, work, size := given.OtherRate.Value, given.OtherWork.Value, given.OtherBytes.Value
	l.OtherRate.Value, l.OtherWork.Value, l.OtherBytes.Value = rate, work, size
	l.Shards.Value += shards
	l.Rate.Value += rate / 1000
	l.RateFast.Value += rate
	l.RateSlow.Value += rate
	l.Work.Value += work
	l.Bytes.Value += size
}

// nodeLoad returns the reported figures that are simulated, and the given ones for the rest.
func (m *meter) nodeLoad(reported *pluginapi.NodeLoad, l pluginapi.NodeLoad) pluginapi.NodeLoad {
	take := func(shards int, to *pluginapi.Figure, from pluginapi.Figure) {
		if shards > 0 {
			*to = from
		}
	}
	has := &m.reported
	take(len(has.Entities), &l.Entities, reported.Entities)
	take(len(has.Rate), &l.Rate, reported.Rate)
	take(len(has.RateFast), &l.RateFast, reported.RateFast)
	take(len(has.RateSlow), &l.RateSlow, reported.RateSlow)
	take(len(has.RateSlow), &l.OtherRate, reported.OtherRate)
	take(len(has.Work), &l.Work, reported.Work)
	take(len(has.Read), &l.Read, reported.Read)
	take(len(has.Write), &l.Write, reported.Write)
	take(len(has.Bytes), &l.Bytes, reported.Bytes)
	take(len(has.Bytes), &l.OtherBytes, reported.OtherBytes)
	if l.Shards.Known || m.hasWorkload { // a strategy that gets this figure waits for the others
		l.Shards = reported.Shards
	}
	if m.served != nil {
		l.OtherWork, l.Busy, l.Handled = reported.OtherWork, reported.Busy, reported.Handled
		l.ServiceTime, l.Delay, l.Failures = reported.ServiceTime, reported.Delay, reported.Failures
	}
	return l
}

// deriveUsage gives a node the CPU and disk usage of its shards, so that a strategy which goes by those can be judged.
// Each unit of weight is one core, and a disk for twice all state. Only those of Settle.FullDisks are smaller.
func deriveUsage(n *pluginapi.Node, reported *pluginapi.NodeLoad, stored uint64) {
	l, units := &n.Load, float64(max(n.Weight, 1))/100
	if !reported.Rate.Known { // the leader has no report
		l.CPU, l.Mem, l.Depth = reported.CPU, reported.Mem, reported.Depth
	}
	if !reported.Rate.Known || reported.Disk.Known {
		l.Disk, l.DiskFree = reported.Disk, reported.DiskFree
	}
	if l.Work.Known {
		l.CPU = pluginapi.Known(uint64(min(float64(l.Work.Value)/1000/units, 1000)))
	}
	if used := float64(l.Bytes.Value); l.Bytes.Known && !reported.Disk.Known {
		size := max(2*float64(stored)*max(units, 1), used, model.MinDisk)
		l.Disk, l.DiskFree = pluginapi.Known(uint64(1000*used/size)), pluginapi.Known(uint64(size-used))
	}
}
