package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// newNamedRig has a named type, and a worker in each of some zones.
func newNamedRig(t *testing.T, edit func(*protocol.WorkerSettings), zones ...string) *workerRig {
	r := newWorkerRig(t, sharding.MaxShards, func(s *protocol.WorkerSettings) {
		s.MaxNames, s.Metrics = sharding.MaxShards, []string{"cost"}
		if edit != nil {
			edit(s)
		}
	})
	r.m.cfg.MonitorStrategies = true
	for _, zone := range zones {
		r.addIn(zone)
	}
	r.run(2 * workerLease)
	return r
}

func (r *workerRig) addIn(zone string) *testWorker {
	w := r.add("")
	w.call.Zone, w.load = zone, func(uint32) float64 { return 10 }
	return w
}

func (r *workerRig) edit(e protocol.EditNames) Answer {
	e.Type = "t"
	return r.ask(EditNames{Body: e})
}

func (r *workerRig) put(items ...protocol.NamedShard) {
	r.Helper()
	for part := range slices.Chunk(items, 200) {
		require.Empty(r, r.edit(protocol.EditNames{Put: part}).Err)
	}
}

func items(prefix string, n int, rule string) (list []protocol.NamedShard) {
	for k := range n {
		list = append(list, protocol.NamedShard{Name: fmt.Sprint(prefix, k), Require: rule})
	}
	return list
}

type runningName struct {
	workerapi.Description
	on *testWorker
}

// byName returns what live workers run, and fails if they run a name twice.
func (r *workerRig) byName() map[string]runningName {
	all := map[string]runningName{}
	for _, w := range r.workers {
		for k := 0; k < len(w.call.Running) && !w.silent; k++ {
			d := w.names[w.call.Running[k]]
			require.NotContains(r, all, d.Name)
			all[d.Name] = runningName{d, w}
		}
	}
	return all
}

func (r *workerRig) starts() (n int) {
	for _, w := range r.workers {
		n += w.starts
	}
	return n
}

func (r *workerRig) blocked(name string) string {
	i, _ := r.m.state.Type("t").FindName(name)
	return r.m.Obstacles("t", sharding.ShardID(i)).Blocked
}

func TestEachEditOfAName(t *testing.T) {
	r := newNamedRig(t, nil, "us", "us", "eu")
	r.put(items("other", 30, "")...)
	r.put(protocol.NamedShard{Name: "a", Data: []byte("1"), Require: "zone=us"})
	r.run(time.Second)
	require.Equal(t, 31, r.running())
	require.Empty(t, r.ask(Pause{On: true}).Err)
	last := r.byName()["a"]
	restarts := func(e protocol.EditNames) runningName {
		t.Helper()
		starts := r.starts()
		require.Empty(t, r.edit(e).Err)
		r.run(time.Second)
		before := last
		last = r.byName()["a"]
		assert.Greater(t, last.Grant.Epoch(), before.Grant.Epoch())
		assert.Equal(t, starts+1, r.starts(), "no other name starts")
		return before
	}
	putA := func(data, rule string) protocol.EditNames {
		return protocol.EditNames{Put: []protocol.NamedShard{{Name: "a", Data: []byte(data), Require: rule}}}
	}

	revision := r.m.state.Revision()
	r.edit(putA("1", "zone=us"))
	assert.Equal(t, revision, r.m.state.Revision(), "the same content changes nothing")
	r.edit(putA("1", "zone in (eu, us)"))
	r.run(time.Second)
	assert.Equal(t, last, r.byName()["a"], "nor does a rule that its owner matches")

	before := restarts(putA("2", "zone=us"))
	assert.Same(t, before.on, last.on)
	assert.Equal(t, "2", string(last.Data))
	restarts(putA("2", "zone=eu"))
	assert.Equal(t, "eu", last.on.call.Zone)

	r.edit(putA("2", "zone=mars"))
	r.run(time.Second)
	assert.NotContains(t, r.byName(), "a")
	assert.Contains(t, r.blocked("a"), `does not match the name's require = "zone=mars"`)
	restarts(putA("2", ""))

	r.edit(protocol.EditNames{Pause: []string{"a"}})
	r.edit(putA("3", ""))
	r.failOver()
	r.run(workerLease)
	assert.NotContains(t, r.byName(), "a", "a put keeps the pause")
	assert.Zero(t, r.m.Unallocated("t"))
	assert.Equal(t, CodeConflict, r.ask(MoveShard{Type: "t", Name: "a", To: "w0001"}).Code)
	restarts(protocol.EditNames{Resume: []string{"a"}})
	assert.Equal(t, "3", string(last.Data))
}

// I45.
func TestDeletedNameKeepsItsNumberWhileItIsHeld(t *testing.T) {
	r := newNamedRig(t, nil, "us", "us")
	r.stoppedClock = true
	r.put(items("n", 3, "")...)
	for range 3 { // its epoch is above those of other numbers
		r.put(protocol.NamedShard{Name: "n2", Data: fmt.Append(nil, r.at)})
		r.run(time.Second)
	}
	old, typ := r.byName()["n2"], r.m.state.Type("t")
	require.Empty(t, r.ask(PinShard{Type: "t", Name: "n2", Node: sharding.NodeID(old.on.call.Name)}).Err)
	old.on.hangs = true
	r.edit(protocol.EditNames{Delete: []string{"n2"}})
	r.run(time.Second)
	r.put(protocol.NamedShard{Name: "b"})
	b, _ := typ.FindName("b")
	assert.NotEqual(t, old.Grant.Shard(), b)
	r.put(protocol.NamedShard{Name: "n2"})
	r.run(time.Second)
	assert.NotContains(t, r.byName(), "n2", "it is revived under its number, which is still held")

	r.edit(protocol.EditNames{Delete: []string{"n2", "n0"}})
	old.on.hangs = false
	r.run(workerLease)
	assert.Nil(t, typ.Item(old.Grant.Shard()))
	assert.Empty(t, typ.Pinned())
	r.put(protocol.NamedShard{Name: "n2"})
	r.run(time.Second)
	again := r.byName()["n2"]
	assert.Zero(t, again.Grant.Shard(), "the lowest vacant number")
	assert.Greater(t, again.Grant.Epoch(), old.Grant.Epoch())
}

func TestNextNameOfANumberInheritsNothing(t *testing.T) {
	r := newNamedRig(t, nil, "us")
	w := r.workers[0]
	r.put(protocol.NamedShard{Name: "bad"})
	r.run(workerLease)
	w.fails = func(uint32) bool { return true }
	r.run(5 * time.Second)
	r.until(func() bool { return r.record(0).Owner.IsZero() })
	r.edit(protocol.EditNames{Delete: []string{"bad"}})
	r.put(protocol.NamedShard{Name: "good"})
	_, reason := r.m.ShardFailure("t", 0)
	assert.Empty(t, reason)
	assert.Empty(t, r.m.loads.MetricsOf(r.m.state.Type("t"), 0)[0].Shards)
}

func TestNewDataEndsTheBackoffOfAFailingName(t *testing.T) {
	r := newNamedRig(t, nil, "us", "us")
	r.put(items("n", 20, "")...)
	for _, w := range r.workers {
		w.fails = func(i uint32) bool { return i == 0 }
	}
	r.run(3 * time.Minute)
	r.until(func() bool { return strings.Contains(r.blocked("n0"), "tried again in 5") })
	for _, w := range r.workers {
		w.fails = nil
	}
	r.put(protocol.NamedShard{Name: "n0", Data: []byte("1")})
	assert.Less(t, r.until(func() bool { return r.running() == 20 }), time.Second)
}

// I46.
func TestNoRequestBreaksTheRuleOfAName(t *testing.T) {
	r := newNamedRig(t, nil, "us", "eu")
	r.put(protocol.NamedShard{Name: "a"})
	require.Empty(t, r.ask(PinShard{Type: "t", Name: "a", Node: "w0001"}).Err)
	r.run(time.Second)
	r.put(protocol.NamedShard{Name: "a", Require: "zone=eu"})
	r.run(time.Second)
	assert.Equal(t, "eu", r.byName()["a"].on.call.Zone, "its earlier pin is ignored")
	assert.Contains(t, r.ask(PinShard{Type: "t", Name: "a", Node: "w0001"}).Err, `require = "zone=eu"`)
	assert.Contains(t, r.ask(MoveShard{Type: "t", Name: "a", To: "w0001"}).Err, `require = "zone=eu"`)
	assert.Equal(t, CodeUnknownShard, r.ask(MoveShard{Type: "t", To: "w0001"}).Code, "a number is no name")

	us, rec := r.workers[0].call.Member("t"), r.record(0)
	apply := func(e *protocol.Entry) string {
		r.index, e.Term = r.index+1, r.term
		r.step(Committed{Index: r.index, Term: r.term, Entry: e})
		return r.m.LastResult().Code
	}
	operator := protocol.Decision{Cause: protocol.CauseOperator}
	assert.NotEmpty(t, apply(&protocol.Entry{Kind: protocol.KindPlanMoves, PlanMoves: &protocol.PlanMoves{
		Type: "t", Decision: operator, Moves: []protocol.Move{{From: rec.Owner, Epoch: rec.Epoch, Target: us}},
	}}))
	r.workers[1].silent = true
	r.run(time.Minute)
	assert.NotEmpty(t, apply(&protocol.Entry{Kind: protocol.KindAssignHomes, AssignHomes: &protocol.AssignHomes{
		Type: "t", Decision: operator, Homes: []protocol.Home{{Epoch: rec.Epoch, Owner: us}},
	}}))
	assert.Empty(t, r.byName())
	assert.Empty(t, r.m.Findings("t"))
}

func TestUnchangedStrategiesBalanceOverlappingClasses(t *testing.T) {
	for _, strategy := range []string{"leastshard", "cost"} {
		r := newNamedRig(t, nil, "eu", "eu", "us", "us", "us")
		r.readTerms()
		require.Empty(t, r.ask(SwapStrategy{Type: "t", Spec: specOf(strategy)}).Err)
		r.put(slices.Concat(items("any", 600, ""), items("eu", 300, "zone=eu"), items("us", 100, "zone=us"))...)
		r.run(time.Minute)
		for _, zone := range []string{"eu", "eu", "us", "us", "asia"} {
			r.addIn(zone)
		}
		r.run(4 * time.Minute)
		for name, n := range r.byName() {
			assert.True(t, strings.HasPrefix(name, "any") || strings.HasPrefix(name, n.on.call.Zone), name)
		}
		for _, w := range r.workers {
			assert.InDelta(t, 100, w.shards(), 10, strategy)
		}
		starts, passes := r.starts(), r.passes
		r.run(time.Minute)
		assert.Equal(t, starts, r.starts(), "%s has settled", strategy)
		assert.LessOrEqual(t, r.passes-passes, 30, "one call for each interval")
		assert.Empty(t, r.m.Findings("t"))
	}
}

func TestWiderNamesMakeRoom(t *testing.T) {
	for _, strategy := range []string{"leastshard", "five"} {
		r := newNamedRig(t, func(s *protocol.WorkerSettings) {
			if strategy == "leastshard" {
				s.MaxShards = 5
			}
		}, "eu", "eu", "us", "us", "us")
		r.readTerms()
		require.Empty(t, r.ask(SwapStrategy{Type: "t", Spec: specOf(strategy)}).Err)
		r.put(items("any", 15, "")...)
		r.run(time.Minute)
		narrow := items("eu", 9, "zone=eu")
		for k := range narrow { // so that they do not start slowly
			narrow[k].Load = protocol.DeclaredLoad{{Metric: "cost", Value: protocol.FigureOf(10)}}
		}
		r.put(narrow...)
		took := r.until(func() bool {
			for _, w := range r.workers {
				require.LessOrEqual(t, w.shards(), 5, strategy)
			}
			return r.running() == 24
		})
		assert.Less(t, took, 10*time.Second, strategy)

		r.put(items("eu", 12, "zone=eu")...)
		r.run(time.Minute)
		assert.Equal(t, 25, r.running(), strategy)
		starts := r.starts()
		r.run(2 * time.Minute)
		assert.Equal(t, starts, r.starts(), "%s: nothing moves for a name that cannot fit", strategy)
		assert.Empty(t, r.m.Findings("t"), strategy)
	}
}

func TestDrainMovesEveryClassThatCanMove(t *testing.T) {
	r := newNamedRig(t, nil, "eu", "us", "us")
	for class := range protocol.MaxSelectors - 1 {
		r.put(items(fmt.Sprint(class, "-"), 3, fmt.Sprintf("zone in (eu, us, z%d)", class))...)
	}
	r.put(items("eu", 20, "zone=eu")...)
	r.run(time.Minute)
	eu := r.workers[0]
	require.Empty(t, r.ask(DrainType{Type: "t", Node: "w0001", On: true}).Err)
	assert.Less(t, r.until(func() bool { return eu.shards() == 20 }), 15*time.Second)
	r.run(workerLease)
	assert.Equal(t, 209, r.running())
	assert.Contains(t, r.blocked("eu0"), "no available worker may take it")

	r.workers[1].leave()
	assert.Less(t, r.until(func() bool { return !r.registered(r.workers[1]) }), time.Second)
	eu.leave()
	assert.Less(t, r.until(func() bool { return !r.registered(eu) }), time.Second, "it waits for no successor")
	r.run(time.Second)
	assert.Equal(t, 189, r.running())
}

func TestANameThatCannotLeaveAForbiddenWorkerIsNotCalledMoving(t *testing.T) {
	for zone, want := range map[string]string{
		"us":   `worker w0002 does not match the name's require = "zone=eu"`,
		"mars": "it cannot leave worker w0001",
	} {
		r := newNamedRig(t, nil, "eu", "us")
		r.put(items("eu", 1, "zone=eu")...)
		r.run(time.Second)
		rule := protocol.SetRule{Type: "t", Rule: protocol.RuleRequire, Selectors: []string{"zone=" + zone}}
		rule.Force = true
		require.Empty(t, r.ask(SetRule{rule}).Err)
		r.run(time.Minute)
		o := r.m.Obstacles("t", 0)
		assert.Contains(t, o.Blocked, want)
		assert.Equal(t, `worker w0001 has it and does not match require = "zone=`+zone+`"`, o.Violation)
	}
}

func TestRepliesDescribeOnlyNewGrants(t *testing.T) {
	r := newNamedRig(t, nil, "us")
	w, list := r.workers[0], items("n", 1000, "")
	w.silent = true
	for k := range list {
		list[k].Data = fmt.Appendf(nil, "%q", strings.Repeat("x", protocol.MaxShardData-2))
	}
	r.put(list...)
	r.run(time.Second)
	w.silent = false
	r.tick()
	assert.Len(t, w.reply.Run, 1000)
	assert.InDelta(t, workerapi.MaxDescriptions/protocol.MaxShardData, len(w.reply.Names), 5)
	r.run(time.Second)
	assert.Equal(t, 1000, r.running())
	assert.Empty(t, w.reply.Names)

	old := r.add("")
	old.call.Names = false
	assert.Equal(t, workerapi.Unnamed, r.call("t", old.call).Replies[0].State)
	assert.False(t, r.registered(old))
}

func TestNewDataRestartsAtTheStartRate(t *testing.T) {
	r := newNamedRig(t, func(s *protocol.WorkerSettings) { s.StartEvery = 100_000 }, "us", "us")
	list := items("n", 100, "")
	r.put(list...)
	r.run(time.Minute)
	for k := range list {
		list[k].Data = []byte("1")
	}
	starts := r.starts()
	r.put(list...)
	assert.InDelta(t, 9.5, r.until(func() bool { return r.starts() >= starts+100 }).Seconds(), 1)
}

func TestBadEditChangesNothing(t *testing.T) {
	r := newNamedRig(t, func(s *protocol.WorkerSettings) { s.MaxNames = 5000 })
	big := items("big", 4000, "")
	for k := range big {
		big[k].Data = make([]byte, protocol.MaxShardData)
	}
	r.put(big...)
	var rules []protocol.NamedShard
	for k := range protocol.MaxSelectors + 1 {
		rules = append(rules, protocol.NamedShard{Name: fmt.Sprint("r", k), Require: fmt.Sprint("zone=z", k)})
	}
	r.put(rules[1:]...)
	more := slices.Clone(big[:200])
	for k := range more {
		more[k].Name += "+"
	}
	one, before := items("new", 1, ""), slices.Clone(r.m.state.Type("t").Items())
	for want, e := range map[string]protocol.EditNames{
		"its limit is 5000":    {Put: items("n", 937, "")},
		"65 different rules":   {Put: rules},
		"limit is 16777216":    {Put: more},
		"10001 names":          {Put: items("n", 10_001, "")},
		"300 names":            {Put: big[:300]},
		"4096 bytes of data":   {Put: []protocol.NamedShard{{Name: "a", Data: make([]byte, 4097)}}},
		"twice":                {Put: one, Delete: []string{"new0"}},
		`no shard "unknown"`:   {Put: one, Pause: []string{"unknown"}},
		`the rule of "broken"`: {Put: []protocol.NamedShard{one[0], {Name: "broken", Require: "a in ("}}},
	} {
		assert.Contains(t, r.edit(e).Err, want)
	}
	assert.Equal(t, before, r.m.state.Type("t").Items())

	for k := range rules { // all selectors are replaced at once
		rules[k].Require += "x"
	}
	r.put(rules[1:]...)
	r.failOver()
	classes := map[string]int{}
	for _, class := range r.m.state.Type("t").Classes() {
		classes[class.Require] = class.Wanted
	}
	assert.Len(t, classes, 65)
	assert.Equal(t, 1, classes["zone=z64x"])
}

func TestNamedTypesCountOnlyTheirNames(t *testing.T) {
	r := newNamedRig(t, nil)
	var regions []protocol.RegionInfo
	for _, name := range "tuvwxyz" {
		regions = append(regions, r.workerType(sharding.TypeName(name), sharding.MaxShards))
	}
	assert.Empty(t, r.file(regions...))
	assert.Contains(t, r.ask(Reshard{Type: "t", Shards: 5}).Err, "set shards in node.toml")
	r.settings.MaxNames = 0
	assert.Contains(t, r.file(r.workerType("t", 16))[0].Detail, "worker.named = true")
}

func TestCaptureHasNoData(t *testing.T) {
	r := newNamedRig(t, nil)
	r.put(protocol.NamedShard{Name: "a", Data: []byte(`"private"`), Require: "zone=eu"})
	snapshot, err := r.m.state.Capture()()
	require.NoError(t, err)
	copied := metadata.NewState(metadata.Mutations{})
	require.NoError(t, copied.Restore(snapshot))
	assert.Equal(t, protocol.NamedShard{Name: "a", Require: "zone=eu"}, copied.Type("t").Item(0).NamedShard)
	assert.NotEmpty(t, r.m.state.Type("t").Item(0).Data)
}

func TestDeadlyNameIsQuarantinedOnAPermittedSpare(t *testing.T) {
	r := newNamedRig(t, nil, "eu", "eu", "eu", "us", "us", "us")
	r.put(slices.Concat(items("eu", 30, "zone=eu"), items("any", 60, ""))...)
	r.run(time.Minute)
	deaths := 0
	for end := r.at.Add(10 * time.Minute); r.at < end; r.tick() {
		if n, runs := r.byName()["eu0"]; runs {
			require.Equal(t, "eu", n.on.call.Zone)
			n.on.silent, deaths = true, deaths+1
			r.addIn("eu")
		}
	}
	r.until(func() bool { return strings.Contains(r.blocked("eu0"), "quarantine") })
	assert.Less(t, deaths, 14)
	assert.Equal(t, 89, r.running())

	r.edit(protocol.EditNames{Pause: []string{"eu0"}})
	r.run(time.Minute)
	for _, w := range r.workers {
		assert.True(t, w.silent || w.shards() > 0, "no spare is kept for a paused name")
	}
}

func TestSecondEditDoesNotOutdateTheAcknowledgementOfAStop(t *testing.T) {
	r := newNamedRig(t, nil, "us")
	r.put(protocol.NamedShard{Name: "a"})
	r.run(time.Second)
	w := r.workers[0]
	r.put(protocol.NamedShard{Name: "a", Data: []byte("1")})
	w.follow(r.at, r.call("t", w.call).Replies[0])
	require.Len(t, w.reply.Stop, 1)
	r.put(protocol.NamedShard{Name: "a", Data: []byte("2")})
	reply := r.call("t", w.call).Replies[0]
	assert.Empty(t, reply.Stop, "a library would not call again before its renewal")
	assert.Len(t, reply.Run, 1)
}

func TestEditsDoNotPostponeTheTimeoutOfAStop(t *testing.T) {
	r := newNamedRig(t, nil, "us")
	r.put(protocol.NamedShard{Name: "a"})
	r.run(time.Second)
	r.workers[0].hangs = true
	first := r.record(0).Epoch
	for k := range 12 {
		r.put(protocol.NamedShard{Name: "a", Data: fmt.Append(nil, k)})
		r.run(5 * time.Second)
	}
	assert.Greater(t, r.record(0).Epoch, first)
}

func TestExplanationsOfNames(t *testing.T) {
	r := newNamedRig(t, nil)
	r.put(items("n", 2, "")...)
	r.run(time.Second)
	assert.Contains(t, r.blocked("n0"), "no worker can be its owner")
	w := r.addIn("us")
	r.run(2 * workerLease)
	tt := r.m.state.Type("t")
	assert.Equal(t, protocol.CausePut, tt.LastCause(0))

	// One entry vacates a number, and has a failure of another name.
	r.edit(protocol.EditNames{Delete: []string{"n0"}})
	w.fails = func(uint32) bool { return true }
	w.follow(r.at, r.call("t", w.call).Replies[0])
	r.at = r.at.Add(time.Second)
	r.commit(r.step(WorkersCalled{ID: 1, Type: "t", Calls: []workerapi.Call{w.call}}))
	require.Nil(t, tt.Item(0))
	assert.Equal(t, protocol.CauseFailed, tt.LastCause(1))
}

func TestNoteHasTheNameOfANumberThatItsEntryVacates(t *testing.T) {
	r := newNamedRig(t, nil, "us")
	r.put(protocol.NamedShard{Name: "a"})
	r.run(time.Second)
	w := r.workers[0]
	w.call.Running, w.call.Failed, w.call.Load = nil, w.call.Running, nil
	r.at = r.at.Add(time.Second)
	out := r.step(Requested{ID: 1, Request: EditNames{Body: protocol.EditNames{Type: "t", Delete: []string{"a"}}}})
	out = append(out, r.step(WorkersCalled{ID: 2, Type: "t", Calls: []workerapi.Call{w.call}})...)
	assert.Contains(t, fmt.Sprint(of[Note](r.commit(out))), `has failed: "a"}`)
}

func TestBadNamesMakeNoWorkerUnhealthy(t *testing.T) {
	for name, bad := range map[string][]protocol.NamedShard{
		"one with a single permitted worker": items("bad", 1, "zone=eu"),
		"several":                            items("bad", 12, ""),
	} {
		r := newNamedRig(t, nil, "eu", "us", "us")
		r.put(items("good", 6, "")...)
		r.run(2 * time.Minute)
		for _, w := range r.workers {
			w.fails = func(i uint32) bool { return i >= 6 }
		}
		before := r.byName()
		for _, it := range bad {
			r.put(it)
			r.run(3 * time.Second)
		}
		r.run(5 * time.Minute)
		for good, now := range r.byName() {
			assert.Equal(t, before[good].Grant, now.Grant, name)
		}
	}
}

func TestWorkerOnWhichSoundNamesFailIsUnhealthy(t *testing.T) {
	r := newNamedRig(t, nil, "us", "us", "us")
	r.put(items("n", 30, "")...)
	r.run(2 * time.Minute)
	r.workers[0].fails = func(uint32) bool { return true }
	slot, _ := r.m.state.Registered(r.workers[0].call.Member("t"))
	assert.Less(t, r.until(func() bool { return len(r.m.state.ConditionsAt(slot)) > 0 }), workerLease)
}

// It would otherwise stay the emptiest, and get every new name first.
func TestWorkerOnWhichAllNewNamesFailIsUnhealthy(t *testing.T) {
	r := newNamedRig(t, nil, "us", "us", "us")
	r.workers[0].fails = func(uint32) bool { return true }
	for _, it := range items("n", 12, "") {
		r.put(it)
		r.run(time.Second)
	}
	for k, w := range r.workers {
		slot, _ := r.m.state.Registered(w.call.Member("t"))
		assert.Equal(t, k == 0, len(r.m.state.ConditionsAt(slot)) > 0, w.call.Name)
	}
}

func TestNewLeaderFindsAWorkerOnWhichSoundNamesFail(t *testing.T) {
	r := newNamedRig(t, nil, "us", "us", "us")
	r.put(items("n", 30, "")...)
	r.run(2 * time.Minute)
	r.failOver()
	r.run(workerLease)
	r.workers[0].fails = func(uint32) bool { return true }
	slot, _ := r.m.state.Registered(r.workers[0].call.Member("t"))
	assert.Less(t, r.until(func() bool { return len(r.m.state.ConditionsAt(slot)) > 0 }), workerLease)
}
