package coordinator

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
	"github.com/droverhq/drover/sharding"
)

// inEU keeps shards 0 and 1 on nodes whose names begin with e. The strategies "eu" and "europe" are both this.
type inEU struct{}

func (inEU) Policy(*policy.Config) policy.Policy {
	return policy.Policy{Require: []policy.Rule{{
		Shards: func(shard uint32) bool { return shard < 2 },
		Nodes:  func(n *pluginapi.Node) bool { return n.Name[0] == 'e' && len(n.Tags) == 0 },
	}}}
}

// modules stands for the runner.
type modules struct {
	fails   bool // the policy's decisions
	ignores bool // the policy decides as if it had no rule
	noTerms bool // no terms can be had
	hides   bool // the policy exports no terms
	reads   int
	memos   map[string][]byte // of one of namedPolicies, by class
	traps   string            // the node for which its Require cannot be evaluated
	script  *script           // the strategy "script"
	// probe, if set, is the result for a policy that exports no terms.
	probe func(*pluginapi.Snapshot) protocol.RequireStatus
}

func (r *rig) readTerms() *modules {
	r.modules = &modules{}
	r.m.ReadTerms()
	return r.modules
}

func isPolicy(spec protocol.StrategySpec) bool {
	return spec.Digest == specOf("eu").Digest || spec.Digest == specOf("europe").Digest
}

func (s *modules) terms(spec protocol.StrategySpec, in *pluginapi.Snapshot) *constraint.Terms {
	switch {
	case s.noTerms:
		return nil
	case spec.Source == "script":
		return s.script.terms(in)
	case namedPolicies[spec.Digest] != nil:
		terms, _ := namedPolicies[spec.Digest].(pluginapi.TermStater).Terms(in)
		return constraint.TermsOf(terms.List)
	case !isPolicy(spec):
		return &constraint.Terms{Status: protocol.RequireAbsent}
	case s.probe != nil:
		return &constraint.Terms{Status: s.probe(in)}
	case s.hides:
		return &constraint.Terms{Status: protocol.RequirePresent}
	}
	terms, _ := policy.Strategy[inEU]{}.Terms(in)
	out := &constraint.Terms{Status: protocol.RequirePresent, Require: terms.List[:1]}
	if n := in.NodeIndex(s.traps); n >= 0 {
		out.Require[0].Nodes[n], out.Failed = 0, map[int]string{n: "trap: boom"}
	}
	return out
}

func (s *modules) decide(ask AskStrategy) (ev StrategyAnswered) {
	if ask.Spec.Source == "script" {
		return s.script.decide(ask)
	}
	ev.Ask = ask.Ask
	strategy := answer(specOf("leastshard"))
	named := namedPolicies[ask.Spec.Digest]
	if named != nil {
		ev.Terms, ask.Input.Memo = s.terms(ask.Spec, ask.Input), s.memos[ask.Class]
		if !s.ignores {
			strategy = named
		}
	}
	if isPolicy(ask.Spec) {
		if s.probe == nil {
			ev.Terms = s.terms(ask.Spec, ask.Input)
		}
		if !s.ignores {
			strategy = policy.Strategy[inEU]{}
		}
	}
	switch {
	case named != nil && s.fails, isPolicy(ask.Spec) && (s.fails || s.traps != "" &&
		slices.ContainsFunc(ask.Input.Candidates, func(n int) bool { return ask.Input.Nodes[n].Name == s.traps })):
		ev.Failure = &StrategyFailure{Verdict: "trap"}
	case ask.Op == pluginapi.OpAllocate:
		ev.Homes, _ = strategy.Allocate(ask.Input, ask.Shards)
	default:
		ev.Plan, _ = strategy.Rebalance(ask.Input)
		if s.memos == nil {
			s.memos = map[string][]byte{}
		}
		s.memos[ask.Class] = ev.Plan.Memo
	}
	return ev
}

func (s *modules) answer(r *rig, cmds []Command) []Command {
	for k := 0; k < len(cmds); k++ {
		switch c := cmds[k].(type) {
		case AskStrategy:
			cmds = append(cmds, r.commit(r.step(s.decide(c)))...)
		case AskTerms:
			s.reads++
			ev := TermsAnswered{Ask: c.Ask, Terms: s.terms(c.Spec, c.Input)}
			if c.Previous != nil {
				ev.Previous = s.terms(*c.Previous, c.Input)
			}
			cmds = append(cmds, r.commit(r.step(ev))...)
		}
	}
	return cmds
}

// ruledRig is a worker type of 6 shards that enforces findings, and whose policy has just replaced leastshard.
type ruledRig struct {
	*workerRig
	named map[string]*testWorker
}

func newRuledRig(t *testing.T, workers ...string) *ruledRig {
	r := &ruledRig{newWorkerRig(t, 6, nil), map[string]*testWorker{}}
	r.readTerms()
	r.m.cfg.MonitorStrategies = true
	g := r.workerType("t", 6)
	g.Findings.Enforce = true
	r.file(g)
	for _, name := range workers {
		r.named[name] = r.add(name)
	}
	r.run(2 * workerLease)
	r.swap("eu")
	r.run(workerLease)
	return r
}

func (r *ruledRig) swap(name string) {
	require.Empty(r, r.ask(SwapStrategy{Type: "t", Spec: specOf(name)}).Err)
}

func (r *ruledRig) active() string { return r.m.state.Type("t").StrategySpec().Source }

func (r *ruledRig) owner(shard int) string { return string(r.record(shard).Owner.Node) }

// runInEU fails as soon as one of the two shards is elsewhere.
func (r *ruledRig) runInEU(d time.Duration) {
	r.Helper()
	for end := r.at.Add(d); r.at < end; {
		r.tick()
		require.NotContains(r, []string{r.owner(0), r.owner(1)}, "us")
	}
}

func TestFallbackFollowsRequire(t *testing.T) {
	for name, fault := range map[string]modules{"a trap": {fails: true}, "a broken rule": {ignores: true}} {
		t.Run(name, func(t *testing.T) {
			r := newRuledRig(t, "e1", "us")
			*r.modules = fault
			r.named["e1"].silent = true
			r.runInEU(time.Minute)
			assert.Equal(t, 4, r.running(), "the other shards do not wait")
			r.add("e2")
			r.runInEU(workerLease)
			assert.Equal(t, 6, r.running())
			assert.Equal(t, "eu", r.active())
		})
	}
}

func TestShardsWaitWithoutTerms(t *testing.T) {
	r := newRuledRig(t, "e1", "e2", "us")
	r.modules.fails, r.modules.noTerms = true, true
	r.failOver()
	r.named["e1"].silent, r.named["e2"].silent = true, true
	r.add("e3")
	r.runInEU(time.Minute)
	assert.Empty(t, r.owner(0))
	assert.Contains(t, r.m.Obstacles("t", 0).Blocked, "has yet to read")

	assert.Empty(t, of[Answer](r.do(Requested{ID: 1, Request: MoveShard{"t", 0, "us", ""}})), "it is held")
	r.at = r.at.Add(termsTimeout)
	refusal := of[Answer](r.do(r.ticked()))[0]
	assert.Equal(t, CodeRefused, refusal.Code)
	assert.Contains(t, refusal.Err, "has yet to read")

	r.modules.noTerms = false
	r.runInEU(2 * workerLease)
	assert.Equal(t, "e3", r.owner(0))
}

func TestLaterLeadersDoNotAskAStrategyWithoutRequire(t *testing.T) {
	r := newRuledRig(t, "e1", "us")
	r.swap("leastshard")
	*r.modules = modules{noTerms: true}
	r.failOver()
	r.named["e1"].silent = true
	r.run(3 * workerLease)
	assert.Equal(t, 6, r.running())
	assert.Zero(t, r.modules.reads)
}

func TestRollbackKeepsRequire(t *testing.T) {
	r := newRuledRig(t, "e1", "us")
	r.swap("europe")
	r.modules.fails = true
	r.runInEU(time.Minute)
	assert.Equal(t, "eu", r.active(), "the same rule")

	for _, hides := range []bool{false, true} {
		r = newRuledRig(t, "e1", "e2") // no node is forbidden yet
		r.swap("leastshard")
		r.run(workerLease)
		r.modules.fails, r.modules.hides = true, hides
		r.swap("europe")
		r.run(time.Minute)
		assert.Equal(t, "europe", r.active())
		require.Len(t, r.m.Findings("t"), 1)
		assert.Contains(t, r.m.Findings("t")[0].Detail, "so that its Require holds")
	}
}

func TestWaitingForAPermittedWorkerIsNoFinding(t *testing.T) {
	r := newRuledRig(t, "e1", "us")
	r.named["e1"].leave()
	r.runInEU(2 * time.Minute)
	assert.Empty(t, r.m.Findings("t"))
	assert.Contains(t, r.m.Obstacles("t", 0).Blocked, "the policy's Require 1 forbids worker us")
}

func TestFailingShardReturnsToItsOnlyPermittedWorker(t *testing.T) {
	for _, hides := range []bool{false, true} {
		r := newRuledRig(t, "e1", "us")
		r.modules.hides = hides
		w := r.named["e1"]
		w.fails, w.nextAt = func(shard uint32) bool { return shard == 0 }, 0
		if hides { // it fails once, so the worker stays healthy
			r.until(func() bool { return len(w.call.Failed) > 0 })
		} else {
			r.runInEU(3 * time.Minute)
			assert.Empty(t, r.m.Findings("t"))
			r.until(func() bool { return r.owner(0) == "" })
			assert.Contains(t, r.m.Obstacles("t", 0).Blocked, "Require 1")
		}
		w.fails = nil
		r.runInEU(65 * time.Second)
		assert.Equal(t, 6, r.running())
	}
}

func TestPreferDoesNotHidePermittedWorkers(t *testing.T) {
	r := newRuledRig(t, "e1", "e2", "us")
	prefer := protocol.SetRule{Type: "t", Rule: protocol.RulePrefer, Selectors: []string{"name=us"}}
	require.Empty(t, r.ask(SetRule{Body: prefer}).Err)
	require.Empty(t, r.ask(DrainType{Type: "t", Node: "e1", On: true}).Err)
	r.runInEU(workerLease)
	assert.Equal(t, []string{"e2", "e2"}, []string{r.owner(0), r.owner(1)})
	r.named["e2"].silent = true
	r.add("e3")
	r.runInEU(2 * workerLease)
	assert.Equal(t, 6, r.running())
}

func TestOperatorCannotBreakRequire(t *testing.T) {
	r := newRuledRig(t, "e1", "us")
	for _, q := range []Request{MoveShard{"t", 0, "us", ""}, PinShard{"t", 1, "us", "", false}} {
		a := r.ask(q)
		assert.Equal(t, CodeRefused, a.Code)
		assert.Contains(t, a.Err, "Require 1")
	}
	assert.Empty(t, r.ask(PinShard{"t", 2, "us", "", false}).Err)

	// A request must not follow a swap into the log unchecked.
	r.swap("leastshard")
	swap := r.step(Requested{ID: 1, Request: SwapStrategy{Type: "t", Spec: specOf("eu")}})
	assert.Empty(t, of[Propose](r.step(Requested{ID: 2, Request: PinShard{"t", 0, "us", "", false}})))
	answers := of[Answer](r.answer(r.commit(swap)))
	require.Len(t, answers, 2)
	assert.Equal(t, CodeRefused, answers[1].Code)
}

func TestPolicyLiftsAForbiddenPin(t *testing.T) {
	r := newRuledRig(t, "e1", "us")
	r.swap("leastshard")
	require.Empty(t, r.ask(PinShard{"t", 0, "us", "", false}).Err)
	require.Empty(t, r.ask(PinShard{"t", 2, "us", "", false}).Err)
	r.run(workerLease)
	r.swap("eu")
	assert.Contains(t, r.m.Obstacles("t", 0).Violation, "Require 1 forbids")
	r.run(workerLease)
	assert.Equal(t, "e1", r.owner(0))
	assert.Equal(t, []uint32{2}, r.m.state.Type("t").Pinned())
	x, _ := r.m.state.Explain("t", 0)
	assert.Equal(t, "the policy's Require 1 forbids worker us", x.Reason)
}

func TestKeptShardDoesNotReturnToOtherTags(t *testing.T) {
	r := newRuledRig(t, "e1", "us")
	r.settings.KeepFor = time.Minute.Milliseconds()
	r.file(r.workerType("t", 6))
	r.named["e1"].leave()
	r.until(func() bool { return r.owner(0) == "" && r.owner(1) == "" })
	r.add("e1").call.Tags = map[string]string{"moved": "yes"}
	r.runInEU(2 * time.Minute)
	assert.Equal(t, []string{"", ""}, []string{r.owner(0), r.owner(1)})
	assert.Equal(t, 4, r.running())
}

func TestRequireOutranksColocation(t *testing.T) {
	g := newGroup(t, 0, func(g *group) {
		g.readTerms()
		g.follower.Strategy = specOf("eu")
	}, "us", "ea")
	require.Empty(t, g.ask(PinShard{"t", 0, "us", "", false}).Err)
	g.settle()
	owners := g.m.state.Shards("f")
	assert.Equal(t, []sharding.NodeID{"ea", "ea", "us"},
		[]sharding.NodeID{owners[0].Owner.Node, owners[1].Owner.Node, owners[6].Owner.Node})
}

func TestPolicyWithRequireGetsNoDefaultStandbys(t *testing.T) {
	for _, hides := range []bool{false, true} {
		// The nodes register their defaults before the log says anything of the policy.
		k := newKeepers(t, 6, 0)
		k.region.Strategy = specOf("eu")
		k.region.DefaultStandby, k.region.DefaultMinReplicas = true, true
		for _, n := range []string{"ea", "eb", "us"} {
			k.add(n)
		}
		k.settle()
		require.Equal(t, protocol.RequireUnknown, k.m.state.Type("t").PolicyRequire())
		k.hasReplicas(t, 1, 1)

		k.readTerms().hides = hides
		k.answer(k.commit(k.step(Ticked{})))
		require.Equal(t, protocol.RequirePresent, k.m.state.Type("t").PolicyRequire())
		k.hasReplicas(t, 1, 1)
		assert.Contains(t, k.m.state.Type("t").PolicyWarning(), "gets no standbys")
		assert.Equal(t, CodeRefused, k.ask(SetMinReplicas{Type: "t", Min: 2}).Code)

		require.Empty(t, k.ask(SwapStrategy{Type: "t", Spec: specOf("leastshard")}).Err)
		k.hasReplicas(t, 3, 2)
		assert.Zero(t, k.m.state.Type("t").UnboundStandbys())

		require.Empty(t, k.ask(SwapStrategy{Type: "t", Spec: specOf("eu")}).Err)
		assert.Equal(t, 6, k.m.state.Type("t").UnboundStandbys())
		assert.Contains(t, k.m.Obstacles("t", 3).Violation, "has standbys")
	}
}

func TestPolicyAbortsACopyToAForbiddenNode(t *testing.T) {
	k := newKeepers(t, 6, 0, "ea")
	k.readTerms()
	k.do(Requested{ID: 1, Request: Pause{On: true}})
	k.add("us")
	require.Empty(t, k.ask(MoveShard{"t", 0, "us", ""}).Err)
	require.Empty(t, k.ask(MoveShard{"t", 2, "us", ""}).Err)
	require.Empty(t, k.ask(SwapStrategy{Type: "t", Spec: specOf("eu")}).Err)
	assert.Equal(t, []uint32{2}, k.m.runs["t"].scheduler.Copying())
}

// onlyWithUS is the probe of a rule that shows only while the node us is there.
func onlyWithUS(in *pluginapi.Snapshot) protocol.RequireStatus {
	if in.NodeIndex("us") >= 0 {
		return protocol.RequirePresent
	}
	return protocol.RequireNotFound
}

func (r *ruledRig) logged() protocol.RequireStatus { return r.m.state.Type("t").PolicyRequire() }

func TestANewWorkerIsProbed(t *testing.T) {
	r := newRuledRig(t, "e1")
	r.modules.probe = onlyWithUS
	r.swap("europe")
	require.Equal(t, protocol.RequireNotFound, r.logged())
	r.add("us")
	r.run(workerLease)
	assert.Equal(t, protocol.RequirePresent, r.logged())
}

func TestAFoundRequireIsNotForgotten(t *testing.T) {
	raised := specOf("europe")
	raised.Fuel++
	for name, then := range map[string]func(*ruledRig){
		"an election":  func(r *ruledRig) { r.failOver() },
		"failed calls": func(r *ruledRig) { r.modules.fails = true },
		"other limits": func(r *ruledRig) { require.Empty(t, r.ask(SwapStrategy{Type: "t", Spec: raised}).Err) },
		"an entry": func(r *ruledRig) {
			o := &protocol.StrategyOutcome{
				Type: "t", Seq: r.m.state.Type("t").StrategySeq(), Require: protocol.RequireNotFound,
			}
			r.index++
			r.step(Committed{Index: r.index, Term: r.term, Entry: &protocol.Entry{
				Term: r.term, Kind: protocol.KindStrategyOutcome, StrategyOutcome: o,
			}})
			assert.Equal(t, protocol.RequirePresent, r.logged())
		},
	} {
		r := newRuledRig(t, "e1", "us")
		r.swap("leastshard")
		r.run(workerLease)
		r.modules.probe = onlyWithUS
		r.swap("europe")
		r.modules.probe = func(*pluginapi.Snapshot) protocol.RequireStatus { return protocol.RequireNotFound }
		then(r)
		r.run(2 * time.Minute)
		assert.Equal(t, protocol.RequirePresent, r.logged(), name)
		assert.Equal(t, "europe", r.active(), name)
	}
}

func TestALoggedRequireOutranksTheLabel(t *testing.T) {
	r := newRuledRig(t, "e1", "us")
	spec := specOf("europe")
	spec.Source = "builtin:x"
	cmds := r.commit(r.step(Requested{ID: 1, Request: SwapStrategy{Type: "t", Spec: spec}}))
	r.index++
	r.step(Committed{Index: r.index, Term: r.term, Entry: &protocol.Entry{
		Term: r.term, Kind: protocol.KindStrategyOutcome, StrategyOutcome: &protocol.StrategyOutcome{
			Type: "t", Seq: r.m.state.Type("t").StrategySeq(), Require: protocol.RequirePresent,
		},
	}})
	require.Equal(t, protocol.RequirePresent, r.logged())
	r.answer(cmds)
	r.failOver()
	r.run(workerLease)
	assert.Equal(t, CodeRefused, r.ask(PinShard{"t", 0, "us", "", false}).Code)
}

func TestProbesThatTimeOutEndInAFinding(t *testing.T) {
	r := newRuledRig(t, "e1", "us")
	*r.modules = modules{probe: func(*pluginapi.Snapshot) protocol.RequireStatus { return protocol.RequireUnknown }}
	r.swap("europe")
	r.run(time.Minute)
	assert.Empty(t, r.m.Findings("t"))
	r.run(10 * time.Minute)
	assert.Equal(t, 10, r.modules.reads)
	require.Len(t, r.m.Findings("t"), 1)
	assert.Contains(t, r.m.Findings("t")[0].Detail, "raise its budget")
	assert.Equal(t, "europe", r.active())

	r.modules.probe = onlyWithUS
	r.swap("eu")
	assert.Empty(t, r.m.Findings("t"))
	assert.Equal(t, protocol.RequirePresent, r.logged())
}

func TestShardsWaitForTheFirstStrategy(t *testing.T) {
	k := newKeepersAt(t, protocol.VersionOfSafeDefaults, 6, 0)
	k.readTerms()
	k.region.Strategy = specOf("eu")
	for _, n := range []string{"us", "ea"} { // the entries of the strategy are lost
		info := protocol.NodeInfo{Store: diskOf(who(n).Node), MaxWire: protocol.Version}
		cmds := k.step(Received{who(n), &protocol.Register{Info: info, Regions: []protocol.RegionInfo{k.region}}})
		for next := of[Propose](cmds); len(next) > 0; next = next[1:] {
			if next[0].Entry.SetStrategy == nil {
				k.index++
				more := k.step(Committed{Index: k.index, Term: k.term, Entry: next[0].Entry})
				next = append(next, of[Propose](more)...)
			}
		}
	}
	for range 5 {
		k.settle()
	}
	require.Zero(t, k.m.state.Type("t").StrategySeq())
	assert.Contains(t, k.m.Obstacles("t", 0).Blocked, "has yet to read")
	assert.Equal(t, make([]uint32, 6), k.m.state.Type("t").Owners())

	k.answer(k.lead(2))
	k.add("us")
	k.add("ea")
	k.settle()
	assert.EqualValues(t, "ea", k.shards()[0].Owner.Node)
}

func TestAStatedOnFindingOutranksTheDefault(t *testing.T) {
	k := newKeepersAt(t, protocol.VersionOfSafeDefaults, 6, 0)
	for _, c := range []struct {
		node                  string
		enforce, stated, want bool
	}{{"a", true, false, true}, {"b", false, true, false}, {"c", true, false, false}, {"d", true, true, true}} {
		k.region.Findings = protocol.FindingPolicy{Enforce: c.enforce, Stated: c.stated}
		k.add(c.node)
		assert.Equal(t, c.want, k.m.state.FindingPolicy("t").Enforce, c.node)
	}
}

func TestPreferKeepsNoShardOnAForbiddenWorker(t *testing.T) {
	r := newRuledRig(t, "e1", "us")
	r.swap("leastshard")
	prefer := protocol.SetRule{Type: "t", Rule: protocol.RulePrefer, Selectors: []string{"name=us"}}
	require.Empty(t, r.ask(SetRule{Body: prefer}).Err)
	r.run(time.Minute)
	require.Equal(t, []string{"us", "us"}, []string{r.owner(0), r.owner(1)})
	r.swap("eu")
	assert.Equal(t, 2, r.m.Misplaced("t"))
	r.run(time.Minute)
	assert.Equal(t, []string{"e1", "e1", "us"}, []string{r.owner(0), r.owner(1), r.owner(2)})
	assert.Zero(t, r.m.Misplaced("t"))
	r.runInEU(time.Minute)
}

func TestRestoreWaitsForShardsToLeaveForbiddenNodes(t *testing.T) {
	k := newKeepers(t, 6, 0, "us")
	k.readTerms()
	k.settle()
	prefer := protocol.SetRule{Type: "t", Rule: protocol.RulePrefer, Selectors: []string{"name=us"}}
	require.Empty(t, k.ask(SetRule{Body: prefer}).Err)
	begin := AdvanceRestore{Body: protocol.Restore{Backup: inc(7), Stage: protocol.RestoreFilling}}

	k.modules.noTerms = true
	require.Empty(t, k.ask(SwapStrategy{Type: "t", Spec: specOf("eu")}).Err)
	assert.Contains(t, k.ask(begin).Err, RestoreWaits+" 6 shards")
	k.modules.noTerms = false
	k.settle()
	assert.Contains(t, k.ask(begin).Err, RestoreWaits+" 2 shards")
	assert.Contains(t, k.ask(begin).Err, "shard 0 of t is on node us")

	k.add("ea")
	for range 10 {
		k.settle()
	}
	assert.Equal(t, []sharding.NodeID{"ea", "ea", "us"}, k.ownerNames()[:3])
	assert.Empty(t, k.ask(begin).Err)
}

func TestAWorkerForWhichRequireFailsIsNamed(t *testing.T) {
	r := newRuledRig(t, "e1", "e2")
	r.modules.fails, r.modules.traps = true, "e3"
	r.add("e3")
	r.named["e1"].silent, r.named["e2"].silent = true, true
	r.run(time.Minute)
	assert.Equal(t, 4, r.running())
	assert.Contains(t, r.m.Obstacles("t", 0).Blocked, "fails for worker e3 (trap: boom)")
	r.add("e4")
	r.run(time.Minute)
	assert.Equal(t, []string{"e4", "e4"}, []string{r.owner(0), r.owner(1)})
	assert.Contains(t, r.ask(MoveShard{"t", 0, "e3", ""}).Err, "fails for worker e3 (trap: boom)")
}

func TestAWorkerThatIsLeftOutRevertsNoSwap(t *testing.T) {
	r := newRuledRig(t, "e1", "e2")
	r.swap("europe")
	r.modules.traps = "e3"
	r.add("e3")
	r.run(time.Minute)
	require.Len(t, r.m.Findings("t"), 1)
	assert.Equal(t, "europe", r.active())
}

func TestAShardLeavesAForbiddenNodeForASlowOneButNotAFailingOne(t *testing.T) {
	owners := map[protocol.Fault]sharding.NodeID{protocol.FaultSlowDisk: "ea", protocol.FaultService: "us"}
	for fault, want := range owners {
		k := newKeepers(t, 2, 0, "us")
		k.readTerms()
		require.Empty(t, k.ask(Pause{On: true}).Err)
		for _, n := range []string{"ea", "ub", "uc"} {
			k.add(n)
		}
		report := func(node sharding.NodeID, r *protocol.HealthReport) {
			r.Dependencies = []protocol.DependencyReport{{Type: "t", Fault: protocol.FaultService}}
			if node == "ea" && fault == protocol.FaultService {
				r.Dependencies[0].Error = "refused"
			} else if node == "ea" {
				r.SyncMicros = 300_000
			}
		}
		k.observe(time.Minute, report)
		require.NotZero(t, k.m.state.Type("t").NodeNamed("ea").Severity, fault)
		require.Empty(t, k.ask(SwapStrategy{Type: "t", Spec: specOf("eu")}).Err)
		require.Empty(t, k.ask(Pause{}).Err)
		k.observe(20*time.Second, report)
		s := k.shards()[0]
		assert.Equal(t, want, cmp.Or(s.Target.Node, s.Owner.Node))
	}
}

func TestAPolicyWorksWithoutTheWorkerForWhichItTraps(t *testing.T) {
	r := newRuledRig(t, "e1")
	r.swap("leastshard")
	r.run(workerLease)
	r.add("e2")
	for _, shard := range []sharding.ShardID{0, 1, 5} {
		r.run(2 * workerLease)
		require.Empty(t, r.ask(PinShard{"t", shard, "e2", "", false}).Err)
	}
	r.run(workerLease)
	r.modules.traps = "e2"
	r.swap("eu")
	assert.Contains(t, r.m.Obstacles("t", 0).Violation, "fails for worker e2 (trap: boom)")
	r.add("e3")
	r.run(2 * time.Minute)
	assert.Zero(t, r.m.Misplaced("t"))
	assert.Equal(t, 6, r.running())
	assert.Equal(t, "e2", r.owner(5), "no rule applies to it")
	assert.Contains(t, []string{r.owner(0), r.owner(1), r.owner(2), r.owner(3), r.owner(4)}, "e3")
	assert.Equal(t, "eu", r.active())
	require.Len(t, r.m.Findings("t"), 1)
	assert.Contains(t, r.m.Findings("t")[0].Detail, "fails for worker e2 (trap: boom)")

	r.named["e1"].leave()
	r.modules.traps = ""
	r.run(time.Minute)
	assert.Empty(t, r.m.Findings("t"))
}

func TestShardsDoNotWaitForALongProbe(t *testing.T) {
	r := newRuledRig(t, "e1", "us")
	r.modules.probe = onlyWithUS
	cmds := r.commit(r.step(Requested{ID: 1, Request: SwapStrategy{Type: "t", Spec: specOf("europe")}}))
	for k := range 2 * maxProbes {
		asks := of[AskTerms](cmds)
		require.Len(t, asks, 1, k)
		assert.Equal(t, k == 0, asks[0].Urgent)
		cmds = r.step(TermsAnswered{Ask: asks[0].Ask, Terms: &constraint.Terms{Partial: true}})
		assert.True(t, r.m.runs["t"].scheduler.Constraints().Check(0, r.m.state.Type("t").Owner(0)).Permits())
	}
	assert.Empty(t, r.m.Findings("t"))
}
