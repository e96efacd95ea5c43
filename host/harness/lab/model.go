package lab

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/judge"
	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// A simulation runs on the real coordinator, in package model. Each type keeps its world, which holds the
// cluster as the user has described it. An event changes that description first, and the model is then made to match.
// The placement goes the other way: the model decides it, and the description follows.

// Settle plays a simulation until its placement has settled, and judges it: see docs/strategies/search.md. The
// workload, if there is one, must be steady.
type Settle struct {
	Quiet int      // rounds without a change after which the placement has settled; 0 is 35
	Allow []string // names of findings that are intended
	// Balances names what the strategy is to balance: "shards", "traffic" or "bytes". Otherwise any will do.
	Balances []string
	// FullDisks names nodes whose disks are 98 % full at the start. Balance and zones may then give way to space.
	FullDisks []string
	// SmallTypes also checks that many types of one shard do not all choose one node.
	SmallTypes bool
}

// Finding is harm that a strategy has done to a simulated cluster.
type Finding struct {
	Name   string `json:"name"`
	Detail string `json:"detail"`
}

// defaultQuiet outlasts a cooldown of a minute.
const defaultQuiet = 35

// modelRun is a simulation on the model.
type modelRun struct {
	ctx     context.Context
	worlds  []*world // the cluster's own type comes first
	model   *model.Model
	subject judge.Subject     // the strategy of the first type
	judge   *judge.Judge      // of the first type; nil without Options.Settle
	rounds  []Round           // the present one of each type
	freed   map[uint32]string // the owners of the shards that the last plan moves to no particular node
	err     error             // the host's own trouble in a call
}

func simulateOnModel(ctx context.Context, w *world, lastEvent int) error {
	p := &modelRun{ctx: ctx, worlds: w.serve()}
	p.subject = p.subjectOf(w)
	if s := w.o.Settle; s != nil {
		p.judge = &judge.Judge{
			Subject: p.subject, Quiet: cmp.Or(s.Quiet, defaultQuiet), Balances: s.Balances, SmallTypes: s.SmallTypes,
		}
		p.judge.Start(new(copyOf(&w.c.s)))
		if len(s.FullDisks) > 0 {
			p.judge.Allowed = []finding.Name{
				finding.NeedlessMoves, finding.UnusedNode, finding.OverloadedNode, finding.OneZone,
				finding.OneSuccessor,
			}
		}
		for _, text := range s.Allow {
			name, err := finding.Parse(text)
			if err != nil {
				return err
			}
			p.judge.Allowed = append(p.judge.Allowed, name)
		}
	}
	return p.simulate(lastEvent)
}

// typeName returns the model's name for a type. Those of a simulation may be empty or equal.
func typeName(index int) sharding.TypeName { return sharding.TypeName(fmt.Sprintf("%04d", index)) }

func typeIndex(name sharding.TypeName) int {
	index, _ := strconv.Atoi(string(name))
	return index
}

// play plays one round.
func (p *modelRun) play(n int) error {
	first := p.worlds[0]
	if err := p.begin(n); err != nil {
		return err
	}
	p.model.Place()
	if err := cmp.Or(p.err, p.ctx.Err(), p.model.Err); err != nil {
		return err
	}
	p.follow()
	if err := p.measure(); err != nil {
		return err
	}
	if n == 1 || len(p.rounds[0].Events) > 0 {
		p.rounds[0].Goal = p.assess()
	}
	p.model.Rebalance()
	if err := cmp.Or(p.err, p.ctx.Err(), p.model.Err); err != nil {
		return err
	}
	p.follow()
	for i, w := range p.worlds {
		w.meter.end(w.needy())
		for _, shard := range w.meter.planned {
			_, deferred := p.model.Machine.LastRebalance(typeName(i), sharding.ShardID(shard))
			w.meter.load.Deferred += min(len(deferred), 1)
		}
		if i > 0 {
			p.rounds[0].merge(w.c.s.Type, &p.rounds[i])
		}
	}
	p.rounds[0].Load.Disrupted /= float64(len(p.worlds))
	if first.o.Workload == nil {
		p.rounds[0].Load = nil
	}
	first.end(p.rounds[0], p.model.IdleRounds() == 0)
	return nil
}

// begin sets the load of a round, and applies its events.
func (p *modelRun) begin(n int) error {
	p.rounds = make([]Round, len(p.worlds))
	for i, w := range p.worlds {
		p.rounds[i] = newRound(n)
		w.advance(n)
		if err := w.meter.begin(&p.rounds[i], w.o.Workload); err != nil {
			return err
		}
	}
	p.worlds[0].setBackground(n)
	if p.model == nil {
		if err := p.build(); err != nil {
			return err
		}
	} else {
		p.setLoad()
		p.model.BeginRound()
	}
	first := p.worlds[0]
	for _, e := range first.o.Events {
		if e.Round != n {
			continue
		}
		if err := p.happen(e); err != nil {
			return err
		}
		p.rounds[0].Events, first.cycles = append(p.rounds[0].Events, e), false
		clear(first.seen)
	}
	for i, w := range p.worlds {
		if w.onDemand || len(w.vacant) > 0 {
			p.model.RequestShards(typeName(i), slices.Sorted(slices.Values(slices.Concat(w.unused, w.vacant))))
		}
	}
	return nil
}

// happen applies an event to the worlds, and then to the model.
func (p *modelRun) happen(e Event) error {
	first, node := p.worlds[0], p.model.Node(sharding.NodeID(e.Node))
	c, pinned := first.c, slices.Clone(first.c.s.Pinned)
	if p.judge != nil {
		p.judge.Event()
	}
	rebuilds := e.Kind == Reshard || e.Kind == Remove || e.Kind == Add
	switch {
	case e.Kind == Demand && first.o.Workload != nil:
		return nil
	case rebuilds:
		p.finish()
	}
	for i, w := range p.worlds {
		if i == 0 || e.Kind != Pin && e.Kind != Unpin && !rebuilds {
			w.happen(e)
			w.tally()
		}
	}
	if c.err != nil {
		return c.err
	}
	switch at := c.s.NodeIndex(e.Node); {
	case rebuilds: // it takes no time here, and strategies are not called during a real reshard
		return p.build()
	case e.Kind == Elect:
		p.model.Reelect()
		for _, w := range p.worlds {
			w.meter.knownFrom = w.meter.round + electionRounds
		}
	case e.Kind == Demand:
		first.meter.reported = c.s.Load
		p.setLoad()
	case e.Kind == Pin, e.Kind == Unpin:
		p.setPins(pinned)
	case e.Kind == Crash && node != nil:
		p.model.Remove(node)
		p.setPins(pinned)
	case e.Kind == Slow, e.Kind == Fail, e.Kind == Mute, e.Kind == Unmute:
	case at != pluginapi.NoTarget:
		p.setNode(at, node)
	}
	return nil
}

// setNode gives the model a node as the cluster describes it. was is nil if it is new.
func (p *modelRun) setNode(at int, was *model.Node) {
	c := p.worlds[0].c
	if c.s.Nodes[at].State == pluginapi.StateAway {
		if was == nil {
			was = p.model.SetNode(c.nodeSpec(at))
		}
		p.model.Stop(was)
		return
	}
	restarts := was != nil && !was.IsUp()
	node := p.model.SetNode(c.nodeSpec(at))
	for i := 0; restarts && i < len(p.worlds); i++ {
		p.worlds[i].c.s.Nodes[at].Incarnation = node.Member.Incarnation.String()
	}
}

// setPins replaces some pins by those of the cluster. Of several pins of one shard, the first holds.
func (p *modelRun) setPins(old []pluginapi.Pin) {
	c := p.worlds[0].c
	for _, pin := range old {
		p.model.Pin(typeName(0), pin.Shard, "")
	}
	for _, pin := range slices.Backward(c.s.Pinned) {
		if !isAmong(p.worlds[0].vacant, pin.Shard) {
			p.model.Pin(typeName(0), pin.Shard, sharding.NodeID(c.name(pin.Node)))
		}
	}
}

func (p *modelRun) setLoad() {
	for i, w := range p.worlds {
		if t := p.model.Types[typeName(i)]; t != nil {
			t.SetLoad(&w.meter.reported)
		}
	}
}

// measure judges the placement by the load of the round.
func (p *modelRun) measure() error {
	first, r := p.worlds[0], &p.rounds[0]
	if t := first.meter.served; t != nil {
		tally, err := t.service.play(r.Number)
		if err != nil {
			return err
		}
		r.Load.Served = servedOf(tally)
		first.run.count(tally)
		for _, n := range p.model.Nodes {
			n.Saturation = t.service.saturation(string(n.Member.Node))
		}
		p.setLoad()
		p.model.Report()
	}
	for _, w := range p.worlds {
		w.meter.measure()
	}
	if len(p.worlds) > 1 {
		r.Load.Traffic, r.Load.Bytes = jointImbalance(p.worlds)
		r.Load.Metric = ""
	}
	return nil
}

// moved records a move.
func (p *modelRun) moved(mv model.Move) {
	i := typeIndex(mv.Type)
	r, move := &p.rounds[i], Move{Shard: mv.Shard, From: string(mv.From), To: string(mv.To), Reason: mv.Reason}
	switch {
	case mv.Standby && mv.Optional:
		r.Standbys = append(r.Standbys, move)
	case mv.Optional:
		r.Moves = append(r.Moves, move)
	case !mv.Standby:
		r.Homes = append(r.Homes, Home{Shard: mv.Shard, Node: move.To})
	}
	p.worlds[i].meter.count(mv)
	if p.judge != nil && i == 0 {
		p.judge.Moved(mv)
	}
}

// simulate plays all rounds. lastEvent is the round of the last event.
func (p *modelRun) simulate(lastEvent int) error {
	w, done := p.worlds[0], false
	for n := 1; n <= w.o.Rounds && !done; n++ {
		if w.o.Watch != nil {
			w.o.Watch(n, w.o.Rounds)
		}
		if err := p.play(n); err != nil {
			return fmt.Errorf("round %d: %w", n, err)
		}
		switch {
		case n < lastEvent:
		case p.judge != nil:
			done = p.judge.Done(p.model)
		case n-w.run.Settled < w.quietRounds(): // to the model, a change of load is no event
		case w.o.Workload == nil:
			done = p.model.IdleRounds() >= w.quietRounds() && !p.model.Waits()
		}
	}
	if p.model != nil {
		w.run.Goal = p.assess()
		p.finish()
	}
	if p.judge == nil {
		return nil
	}
	if !done {
		p.judge.Expired()
	}
	for _, f := range p.judge.Findings() {
		list := &w.run.Findings
		if f.Advisory {
			list = &w.run.Warnings
		}
		*list = append(*list, Finding{string(f.Name), f.Detail})
	}
	return p.judge.Err()
}
