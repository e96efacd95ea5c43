package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// The two shards of a stage.
const (
	ballast = 0 // is pinned to node x, so that x is not empty
	subject = 1 // begins on node a
)

// stage is a type with two shards on the nodes or workers a, x and y, under a scripted policy.
type stage struct {
	*rig
	typ    sharding.TypeName
	script *script
	do     func(Event) []Command
	tick   func()

	workers *workerRig // nil unless it is a worker type
	named   map[string]*testWorker
	nodes   *group // otherwise
	failing []sharding.NodeID

	quarantined bool   // the subject is
	reachedX    bool   // it has been given to x since watch
	source      string // that did so
}

// script is a policy that gives the subject to x if it may, and otherwise to y.
type script struct {
	forbidden  string            // a node, for the subject
	most       map[string]uint64 // a hard limit on the shards of some nodes
	limitsCost bool              // a hard limit on a metric that nobody reports
	traps      string            // a node for which the terms cannot be evaluated
	hidesTerms bool
	fails      bool
	moves      bool // a rebalance moves the subject to x, whatever the terms say
	releases   bool // a rebalance sets it free
}

func (p *script) terms(in *pluginapi.Snapshot) *constraint.Terms {
	rule := pluginapi.Term{Kind: pluginapi.TermRequire, Shards: make([]byte, (len(in.Owners)+7)/8)}
	rule.Shards[0] = 1 << subject
	limit := pluginapi.Term{Kind: pluginapi.TermLimit, Of: "#shards", Hard: true}
	for _, n := range in.Nodes {
		most, isLimited := p.most[n.Name]
		limit.Nodes = append(limit.Nodes, map[bool]uint64{true: most, false: 100}[isLimited])
		rule.Nodes = append(rule.Nodes, map[bool]uint64{true: 0, false: 1}[n.Name == p.forbidden])
	}
	var list []pluginapi.Term
	if p.forbidden != "" {
		list = append(list, rule)
	}
	if len(p.most) > 0 {
		list = append(list, limit)
	}
	if p.limitsCost {
		limit.Of = "cost"
		list = append(list, limit)
	}
	if p.hidesTerms {
		return nil
	}
	terms := constraint.TermsOf(list)
	if p.traps != "" {
		terms.Failed = map[int]string{in.NodeIndex(p.traps): "trap: boom"}
	}
	return terms
}

func (p *script) decide(ask AskStrategy) StrategyAnswered {
	in := ask.Input
	ev := StrategyAnswered{Ask: ask.Ask, Terms: p.terms(in)}
	if p.fails {
		ev.Failure = &StrategyFailure{Verdict: verdictBudget}
		return ev
	}
	for _, shard := range ask.Shards {
		chosen := pluginapi.NoTarget
		for _, name := range []string{"a", "y", "x"} {
			n := in.NodeIndex(name)
			if in.IsCandidate(n) && (ev.Terms == nil || ev.Terms.Of(in).Check(shard, n).Permits()) {
				chosen = n
			}
		}
		ev.Homes.Nodes = append(ev.Homes.Nodes, chosen)
	}
	isMovable := ask.Op == pluginapi.OpRebalance && in.OwnerOf(subject) == in.NodeIndex("a") &&
		in.Placement().Movable(subject)
	if x := in.NodeIndex("x"); isMovable && p.moves && in.IsCandidate(x) {
		ev.Plan.Moves = []pluginapi.Move{{Shard: subject, Target: x}}
	}
	if isMovable && p.releases {
		ev.Plan.Moves = []pluginapi.Move{{Shard: subject, Target: pluginapi.NoTarget}}
	}
	return ev
}

func workerStage(t *testing.T) *stage {
	r := newNamedRig(t, nil)
	s := &stage{rig: r.rig, typ: "t", do: r.do, tick: r.tick, workers: r, named: map[string]*testWorker{}}
	r.m.cfg.MonitorStrategies = false
	for _, name := range []string{"a", "x", "y"} {
		s.named[name] = r.add(name)
	}
	s.putName("ballast", "")
	s.putName("subject", "")
	r.run(2 * workerLease)
	return s.arrange()
}

func nodeStage(t *testing.T, typ sharding.TypeName, persistence string, standby uint8, nodes ...string) *stage {
	g := newGroup(t, standby, func(g *group) {
		g.region.NumShards, g.region.Persistence = 2, persistence
		g.follower.NumShards, g.follower.Persistence = 2, persistence
	}, nodes...)
	s := &stage{rig: g.rig, typ: typ, do: g.do, nodes: g}
	s.tick = func() {
		g.report(250*time.Millisecond, s.failing...)
		for _, t := range g.m.state.AllTypes() {
			for i := range t.NumShards() {
				g.work(t, t.Record(i))
			}
		}
	}
	return s.arrange()
}

func databaseStage(t *testing.T) *stage {
	return nodeStage(t, "t", "postgres", 0, "a", "x", "y")
}

func followerStage(t *testing.T) *stage {
	return nodeStage(t, "f", "postgres", 0, "a", "x", "y")
}

func stateStage(t *testing.T) *stage {
	return nodeStage(t, "t", protocol.PersistEmbedded, 0, "a", "x", "y")
}

// standbyStage has no node y, so the subject's standby is on x.
func standbyStage(t *testing.T) *stage {
	return nodeStage(t, "t", protocol.PersistEmbedded, 1, "a", "x")
}

// arrange places the shards.
func (s *stage) arrange() *stage {
	s.script = &script{most: map[string]uint64{}}
	s.readTerms().script = s.script
	s.swap(func(*script) {})
	if s.typ == "f" {
		s.pinLeading(subject, "a")
	}
	s.mustAsk(s.pinOf(ballast, "x"))
	s.bringTo("a")
	s.replaceScheduler(time.Hour)
	s.runFor(time.Second)
	return s
}

// replaceScheduler gives the type one whose facts the stage controls. It counts as a new leader for some time.
func (s *stage) replaceScheduler(isNewFor time.Duration) {
	t := s.m.state.Type(s.typ)
	r := s.m.run(t)
	v := &scheduler.View{Type: t, Leader: &newLeader{Leader: &view{s.m, r, t}, isNewFor: isNewFor}}
	if s.workers != nil {
		v.Fleet = stagedFleet{s.m.fleetOf(t), s}
	}
	r.scheduler.StopFollowing()
	r.scheduler = scheduler.New(&s.m.schedulers, v)
	r.scheduler.Start(v.Living())
	r.placed = false
}

// newLeader makes a scheduler wait for figures for longer or shorter than usual. Its first question is when the term
// has begun.
type newLeader struct {
	scheduler.Leader
	isNewFor time.Duration
	asked    bool
}

func (l *newLeader) Now() sharding.Instant {
	if l.asked {
		return l.Leader.Now()
	}
	l.asked = true
	return l.Leader.Now().Add(l.isNewFor - 5*time.Second)
}

type stagedFleet struct {
	scheduler.Fleet
	stage *stage
}

func (f stagedFleet) Quarantined(i uint32) bool { return i == subject && f.stage.quarantined }

func (stagedFleet) HasRunFor(sharding.Instant, uint32, time.Duration) bool { return false }

func (s *stage) record() protocol.ShardRecord { return s.m.state.Type(s.typ).Record(subject) }

func (s *stage) runFor(d time.Duration) {
	for end := s.at.Add(d); s.at < end; {
		s.watch()
		s.tick()
	}
}

// watch notes when the subject is given to x.
func (s *stage) watch() {
	record := s.record()
	if !s.reachedX && (record.Owner.Node == "x" || record.Target.Node == "x") {
		x, _ := s.m.state.Explain(s.typ, subject)
		s.reachedX, s.source = true, scheduler.SourceOf(x.Decision.Cause, x.Reason)
	}
}

// until runs until the subject has left x, or has come to some state, and forgets that it was there.
func (s *stage) until(condition func(protocol.ShardRecord) bool) {
	s.Helper()
	for began := s.at; !condition(s.record()); s.tick() {
		require.Less(s, s.at.Sub(began), time.Minute)
	}
	s.reachedX = false
}

func (s *stage) ask(q Request) Answer { return of[Answer](s.do(Requested{ID: 1, Request: q}))[0] }

func (s *stage) mustAsk(q Request) {
	s.Helper()
	require.Empty(s, s.ask(q).Err)
}

// nameOf returns "" unless it is a worker type.
func (s *stage) nameOf(shard sharding.ShardID) string {
	return s.m.state.Type(s.typ).Record(uint32(shard)).Name
}

func (s *stage) pinOf(shard sharding.ShardID, node sharding.NodeID) Request {
	return PinShard{Type: s.typ, Shard: shard, Node: node, Name: s.nameOf(shard)}
}

func (s *stage) moveOf(shard sharding.ShardID, node sharding.NodeID) Request {
	return MoveShard{Type: s.typ, Shard: shard, To: node, Name: s.nameOf(shard)}
}

func (s *stage) bringTo(node sharding.NodeID) {
	s.mustAsk(s.pinOf(subject, node))
	s.runFor(5 * time.Second)
	s.until(func(r protocol.ShardRecord) bool { return r.Owner.Node == node && r.Target.IsZero() })
	s.mustAsk(s.pinOf(subject, ""))
}

func (s *stage) pinLeading(shard sharding.ShardID, node sharding.NodeID) {
	s.mustAsk(PinShard{Type: "t", Shard: shard, Node: node})
	s.runFor(2 * time.Second)
}

// swap edits the script, and activates it as a new strategy.
func (s *stage) swap(edit func(*script)) {
	edit(s.script)
	spec := specOf("script")
	spec.MaxFailures, spec.Config = 1000, []byte{0x18, byte(24 + s.m.state.Type(s.typ).StrategySeq())}
	s.mustAsk(SwapStrategy{Type: s.typ, Spec: spec})
}

func (s *stage) setRule(rule, selector string) {
	s.mustAsk(SetRule{Body: protocol.SetRule{Type: s.typ, Rule: rule, Selectors: []string{selector}, Force: true}})
}

func (s *stage) putName(name, require string) {
	s.workers.put(protocol.NamedShard{Name: name, Require: require})
}

func (s *stage) setWorkers(key string, edit func(*protocol.WorkerSettings)) {
	edit(&s.workers.settings)
	s.mustAsk(SetWorkerSetting{Body: protocol.SetWorkerSetting{Type: s.typ, Key: key, From: s.workers.settings}})
}

func (s *stage) allowOneShard() {
	s.setWorkers("worker.max_shards", func(w *protocol.WorkerSettings) { w.MaxShards = 1 })
}

// awaitBallast limits a metric that only a name without a worker has. The leader waits for the first figure of the
// ballast.
func (s *stage) awaitBallast() {
	load := protocol.DeclaredLoad{{Metric: "cost", Value: protocol.FigureOf(1)}}
	s.workers.edit(protocol.EditNames{Put: []protocol.NamedShard{{Name: "known", Require: "name=z", Load: load}}})
	s.setWorkers("worker.timeout", func(w *protocol.WorkerSettings) { w.Timeout = time.Hour.Milliseconds() })
	s.swap(func(p *script) { p.limitsCost = true })
	s.replaceScheduler(0)
}

func (s *stage) setUnhealthy(worker, why string) {
	s.named[worker].call.Unhealthy, s.named[worker].nextAt = why, 0
}

// The steps of the stories follow. Unless their names say otherwise, they concern node a.

func (s *stage) kill() {
	if s.workers != nil {
		s.named["a"].silent = true
	} else {
		s.nodes.kill("a")
	}
}

func (s *stage) sicken() {
	if s.workers != nil {
		s.setUnhealthy("a", "no database")
	} else {
		s.failing = []sharding.NodeID{"a"}
	}
}

func (s *stage) shutDown() {
	if s.workers != nil {
		s.named["a"].leave()
	} else {
		s.do(Received{who("a"), &protocol.Stopping{Drain: true}})
	}
}

func (s *stage) drain()   { s.mustAsk(DrainType{Type: s.typ, Node: "a", On: true}) }
func (s *stage) unpause() { s.mustAsk(Pause{}) }
func (s *stage) preferX() { s.setRule(protocol.RulePrefer, "name=x") }
func (s *stage) move()    { s.do(Requested{ID: 1, Request: s.moveOf(subject, "x")}) }

func (s *stage) planMove()    { s.script.moves = true }
func (s *stage) planRelease() { s.script.releases = true }

// failCalls leaves the choice to the hash, which prefers x to y.
func (s *stage) failCalls() {
	s.script.fails = true
	s.setRule(protocol.RulePrefer, "name!=y")
}

// loseAndPin leaves the subject paused, pinned to x, and without worker a.
func (s *stage) loseAndPin() {
	s.workers.edit(protocol.EditNames{Pause: []string{"subject"}})
	s.shutDown()
	s.runFor(2 * time.Second)
	s.mustAsk(s.pinOf(subject, "x"))
}

func (s *stage) resume() {
	s.workers.edit(protocol.EditNames{Resume: []string{"subject"}})
}

// keepForX leaves both shards waiting for worker x to restart.
func (s *stage) keepForX() {
	s.bringTo("x")
	s.setWorkers("worker.keep_for", func(w *protocol.WorkerSettings) { w.KeepFor = time.Minute.Milliseconds() })
	s.named["x"].leave()
	s.shutDown()
	s.until(func(r protocol.ShardRecord) bool { return r.Owner.IsZero() })
	s.runFor(time.Second)
}

func (s *stage) startX() { s.named["x"] = s.workers.add("x") }

// leadOnX moves the leading shard to x, while a pause keeps the subject from following.
func (s *stage) leadOnX() {
	s.mustAsk(Pause{On: true})
	s.pinLeading(subject, "x")
}

// pinWhileUnhealthy pins the subject to x, which is no candidate for now.
func (s *stage) pinWhileUnhealthy() {
	s.setUnhealthy("x", "starting")
	s.setUnhealthy("y", "starting")
	s.tick()
	s.mustAsk(s.pinOf(subject, "x"))
}

func (s *stage) heal() {
	s.setUnhealthy("x", "")
	s.setUnhealthy("y", "")
}

func (s *stage) fillA()       { s.swap(func(p *script) { p.most["a"] = 1 }) }
func (s *stage) putNameForA() { s.putName("narrow", "name=a") }

// failOverFromX has the standby on a take over from x, which restarts during a pause.
func (s *stage) failOverFromX() {
	s.bringTo("x")
	s.mustAsk(Pause{On: true})
	s.nodes.kill("x")
	s.nodes.restart("x")
	s.until(func(r protocol.ShardRecord) bool {
		return r.Owner.Node == "a" && slices.Contains(r.Copies.Set, diskOf("x"))
	})
	s.runFor(5 * time.Second)
}

// drainFromX drains the subject from x to a, and then lets the ballast return alone.
func (s *stage) drainFromX() {
	s.bringTo("x")
	s.mustAsk(DrainType{Type: s.typ, Node: "y", On: true})
	s.mustAsk(DrainType{Type: s.typ, Node: "x", On: true})
	s.until(func(r protocol.ShardRecord) bool { return r.Owner.Node == "a" && r.Target.IsZero() })
	s.mustAsk(Pause{On: true})
	s.mustAsk(DrainType{Type: s.typ, Node: "x"})
	s.runFor(2 * time.Second)
}
