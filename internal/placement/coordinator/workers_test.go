package coordinator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

func TestLargestFleetJoinsAtOnce(t *testing.T) {
	r := newWorkerRig(t, workerapi.MaxWorkers, func(s *protocol.WorkerSettings) { s.Expect = workerapi.MaxWorkers })
	for range workerapi.MaxWorkers + 1 {
		r.add("")
	}
	r.tick()
	assert.Len(t, r.m.state.Type("t").Slots(), 64*r.entries, "renewals must not wait behind a whole fleet")
	assert.LessOrEqual(t, r.entries, roundBurst)
	r.until(func() bool { return r.running() == workerapi.MaxWorkers })
	last := r.workers[workerapi.MaxWorkers]
	for _, w := range r.workers[:workerapi.MaxWorkers] {
		require.Equal(t, 1, w.shards())
	}
	assert.Equal(t, workerapi.Joining, last.reply.State)
	assert.Contains(t, last.reply.Detail, "4096 workers")
	assert.False(t, slices.ContainsFunc(r.notes, func(n Note) bool { return n.Kind == NoteWorkersExpired }))
	assert.Len(t, r.m.state.Members(), 1)

	r.workers[0].leave()
	r.until(func() bool { return last.reply.State == workerapi.Up })
}

func TestNoRebalanceBetweenTheAllocationsOfALargeType(t *testing.T) {
	const shards = 4 * HomesPerQuestion
	r := newWorkerRig(t, shards, func(s *protocol.WorkerSettings) { s.StartEvery = 1000 })
	r.add("")
	r.until(func() bool { return r.running() > 0 })
	passes := r.passes
	r.add("") // a change of the candidates asks for a rebalance
	r.until(func() bool { return r.running() >= shards/2 })
	assert.Equal(t, passes, r.passes)
	r.until(func() bool { return r.running() == shards && r.passes > passes })
}

func TestExpectCountsTheTypesOwnWorkers(t *testing.T) {
	r := newWorkerRig(t, 6, func(s *protocol.WorkerSettings) { s.Expect = 3 })
	r.file(r.workerType("t", 6), r.workerType("u", 3))
	r.add("")
	for range 3 {
		r.add("").typ = "u"
	}
	r.run(30 * time.Second)
	assert.Zero(t, r.running())
	assert.Equal(t, 1, r.workers[1].shards())
	assert.Len(t, r.input.Nodes, 3, "a strategy sees neither nodes nor the workers of other types")
	assert.InDelta(t, 30, r.until(func() bool { return r.running() == 6 }).Seconds(), 2, "the timeout")
}

func TestHealthyNewWorkerGetsShardsAtOnce(t *testing.T) {
	r := newWorkerRig(t, 300, nil)
	r.establish(5)
	first := r.add("")
	assert.Less(t, r.until(func() bool { return first.shards() > 0 }), time.Second)
	first.silent = true
	r.run(9 * time.Minute)
	second := r.add("")
	assert.Greater(t, r.until(func() bool { return second.shards() > 0 }), workerLease, "one has died young")
	r.run(2 * time.Minute)
	third := r.add("")
	assert.Less(t, r.until(func() bool { return third.shards() > 0 }), time.Second)
}

func TestLateRenewalsComeBeforeJoinsAndRebalances(t *testing.T) {
	r := newWorkerRig(t, 300, nil)
	for _, w := range r.establish(20)[:8] {
		w.nextAt = r.at.Add(workerLease * 6 / 10)
	}
	r.run(workerLease*6/10 + time.Second)
	for range 100 {
		r.add("")
	}
	entries, passes := r.entries, r.passes
	r.tick()
	assert.Len(t, r.m.state.Type("t").Slots(), 20+8*(r.entries-entries))
	r.run(workerLease / 2)
	assert.Equal(t, passes, r.passes)
	assert.Less(t, r.until(func() bool { return r.passes > passes }), workerLease)
}

func TestSettledCountsAreRebalancedRarely(t *testing.T) {
	r := newWorkerRig(t, 30, nil)
	spec := specOf("leastshard")
	spec.Source = "builtin:leastshard"
	r.ask(SwapStrategy{Type: "t", Spec: spec})
	r.establish(3)
	passes := r.passes
	r.run(time.Minute)
	assert.Equal(t, passes+2, r.passes)
	for shard := range sharding.ShardID(30) {
		r.ask(PinShard{Type: "t", Shard: shard, Node: "w0001"})
	}
	r.until(func() bool { return r.workers[0].shards() == 30 })
	r.run(workerLease)
	r.ask(PinShard{Type: "t"})
	assert.Less(t, r.until(func() bool { return r.workers[0].shards() == 29 }), 3*time.Second)
}

func TestCrashLoopUnderNewNamesStopsNoShardAfterItsFirstCrash(t *testing.T) {
	r := newWorkerRig(t, 300, nil)
	healthy := r.establish(5)
	r.ask(Pause{On: true}) // or the shards of the first crash would be suspects at the next death
	first := r.add("")
	r.run(2 * time.Second)
	first.silent = true
	r.run(workerLease / 2)
	r.ask(Pause{})
	loop := func(rounds int, check func()) {
		for range rounds {
			w := r.add("")
			for range 20 {
				r.tick()
				check()
				require.Zero(t, w.shards())
			}
			w.silent = true
		}
	}
	loop(20, func() { require.Equal(t, 300, r.running()) })
	healthy[0].silent = true
	loop(8, func() {})
	assert.Equal(t, 300, r.running(), "the shards of a dead worker avoid the loop too")
}

func TestOverdueWorkerGetsNothing(t *testing.T) {
	r := newWorkerRig(t, 30, nil)
	ws := r.establish(3)
	ws[0].silent = true
	r.run(workerLease * 6 / 10)
	ws[1].leave()
	r.run(time.Second)
	assert.Equal(t, 20, ws[2].shards())
}

func TestWorkerWithTheMostShardsGetsNoMore(t *testing.T) {
	for _, strategy := range []string{"leastshard", "hash"} {
		r := newWorkerRig(t, 25, func(s *protocol.WorkerSettings) { s.MaxShards = 10 })
		r.ask(SwapStrategy{Type: "t", Spec: specOf(strategy)})
		ws := r.establish(2)
		assert.Equal(t, []int{10, 10}, []int{ws[0].shards(), ws[1].shards()}, strategy)
		assert.Equal(t, 5, r.m.Unallocated("t"))
		unowned := slices.Index(r.m.state.Type("t").Owners(), 0)
		move := MoveShard{Type: "t", Shard: sharding.ShardID(unowned), To: sharding.NodeID(ws[0].call.Name)}
		assert.Equal(t, CodeConflict, r.ask(move).Code)

		ws[0].leave()
		assert.Less(t, r.until(func() bool { return !r.registered(ws[0]) }), time.Second, "it has no successor")
		r.add("")
		r.add("")
		r.until(func() bool { return r.running() == 25 })
	}
}

func TestShardsStayWhileThePreferredWorkersAreFull(t *testing.T) {
	r := newWorkerRig(t, 12, func(s *protocol.WorkerSettings) { s.MaxShards = 5 })
	r.ask(SwapStrategy{Type: "t", Spec: specOf("hash")})
	r.ask(SetRule{Body: protocol.SetRule{Type: "t", Rule: protocol.RulePrefer, Selectors: []string{"zone=a"}}})
	r.add("").call.Zone = "a"
	r.establish(3)
	assert.Equal(t, 5, r.workers[0].shards())
	before := r.m.state.Shards("t")
	r.run(time.Minute)
	assert.Equal(t, before, r.m.state.Shards("t"))
}

// Events are told with later entries, so the log goes on for a while after the last worker has died.
func TestRoundsOutlastTheLastWorker(t *testing.T) {
	r := newWorkerRig(t, 3, nil)
	w := r.establish(1)[0]
	w.silent = true
	r.until(func() bool { return !r.registered(w) })
	r.entries = 0
	r.run(65 * time.Second)
	assert.Equal(t, 6, r.entries)
	r.run(time.Minute)
	r.entries = 0
	r.run(time.Minute)
	assert.Zero(t, r.entries)
}

func TestWorkersInTightLoopsAreThrottled(t *testing.T) {
	r := newWorkerRig(t, 3, nil)
	ws := r.establish(3)
	r.entries = 0
	states := map[workerapi.State]int{}
	for range 5000 {
		r.at = r.at.Add(time.Millisecond)
		calls := []workerapi.Call{ws[0].call, ws[1].call, r.add("").call} // and one that keeps changing its name
		for _, a := range of[WorkersAnswered](r.do(WorkersCalled{Type: "t", Calls: calls})) {
			states[a.Replies[0].State]++
		}
	}
	assert.LessOrEqual(t, r.entries, 5*20+roundBurst)
	assert.InDelta(t, 5*10+20, states[workerapi.Up], 2)
	assert.Greater(t, states[workerapi.Throttled], 4000)
}

func TestWorkerHasTimeToMeasureItsLoad(t *testing.T) {
	r := newWorkerRig(t, 1, func(s *protocol.WorkerSettings) { s.Metrics = []string{"cost"} })
	w := r.add("")
	r.until(func() bool { return w.shards() == 1 })
	assert.Greater(t, r.until(func() bool { return w.reply.Detail != "" }), 25*time.Second)
	assert.Contains(t, w.reply.Detail, `does not report the metric "cost"`)
	w.load = func(uint32) float64 { return 1 }
	r.run(workerLease)
	assert.Empty(t, w.reply.Detail)
}

func TestLoadOfWorkersIsAveragedAndSurvivesAMove(t *testing.T) {
	r := newWorkerRig(t, 1, func(s *protocol.WorkerSettings) { s.Metrics = []string{"cost"} })
	cost := func() uint32 { return r.m.StrategyInput("t").Load.Metric("cost")[0] }
	w, value := r.add(""), 1000.0
	w.load = func(uint32) float64 { return value }
	r.run(2 * time.Minute)
	assert.EqualValues(t, 1000, cost())
	value = 11_000
	r.run(workerLease * 7 / 10)
	assert.Greater(t, cost(), uint32(1000))
	assert.Less(t, cost(), uint32(3000))

	value = 0
	successor := r.add("")
	successor.load = w.load
	r.run(time.Second)
	before := cost()
	w.leave()
	r.run(25 * time.Second)
	assert.Equal(t, 1, successor.shards())
	assert.InDelta(t, before, cost(), float64(before)/10, "a shard that warms up keeps its value")
	r.run(time.Minute)
	assert.Less(t, cost(), before/2)

	value = -1
	r.run(20 * time.Second)
	assert.EqualValues(t, pluginapi.UnknownLoad, cost())
	assert.Contains(t, successor.reply.Detail, `"cost"`)
	successor.load, successor.call.Load = nil, map[string][]float64{"cots": {1}}
	r.run(5 * time.Second)
	assert.Contains(t, successor.reply.Detail, `"cots"`)
}

func TestOptionalMovesOfWorkersShareAWindow(t *testing.T) {
	for name, cause := range map[string]func(r *workerRig, from, to *testWorker){
		"rebalance": func(*workerRig, *testWorker, *testWorker) {},
		"drain": func(r *workerRig, from, _ *testWorker) {
			r.ask(Pause{On: true})
			r.ask(DrainType{Node: sharding.NodeID(from.call.Name), Type: "t", On: true})
		},
		"require": func(r *workerRig, _, _ *testWorker) {
			r.ask(Pause{On: true})
			r.ask(SetRule{Body: protocol.SetRule{Type: "t", Rule: protocol.RuleRequire, Selectors: []string{"zone=b"}}})
		},
		"prefer": func(r *workerRig, _, _ *testWorker) {
			r.ask(SetRule{Body: protocol.SetRule{Type: "t", Rule: protocol.RulePrefer, Selectors: []string{"zone=b"}}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkerRig(t, 1000, nil)
			from := r.establish(1)[0]
			to := r.add("")
			to.call.Zone, to.hangs = "b", true
			r.run(time.Second)
			cause(r, from, to)
			r.run(2 * workerLease)
			assert.Len(t, to.call.Busy, 50, "5 % of the shards are starting")
			assert.Equal(t, 950, from.shards())
			to.hangs = false
			assert.Less(t, r.until(func() bool { return to.shards() >= 500 }), 30*time.Second)
		})
	}
}

// Stops and starts end only every 400 ms, which would keep the window of other types at its minimum.
func TestSlowWorkerIsRefilledQuickly(t *testing.T) {
	r := newWorkerRig(t, 1024, nil)
	r.establish(2)
	restarted := r.add("")
	r.until(func() bool { return restarted.shards() > 0 })
	ticks := 0
	took := r.until(func() bool {
		ticks++
		for _, w := range r.workers {
			w.hangs, w.nextAt = ticks%4 != 0, 0
		}
		return restarted.shards() >= 1024/3-2
	})
	t.Log("refilled in", took)
	assert.Less(t, took, 10*time.Second)
}

func TestStartRateLimitsAllStarts(t *testing.T) {
	r := newWorkerRig(t, 100, func(s *protocol.WorkerSettings) { s.StartEvery = 200_000 })
	w := r.add("")
	assert.InDelta(t, 20, r.until(func() bool { return r.running() == 100 }).Seconds(), 2)
	r.ask(Pause{On: true})
	successor := r.establish(1)[0]
	w.leave()
	took := r.until(func() bool {
		require.GreaterOrEqual(t, r.running(), 95, "the old owner works until a shard's turn")
		return successor.shards() == 100
	})
	assert.InDelta(t, 20, took.Seconds(), 2)
}

func TestGracefulStopHandsOverAtOnce(t *testing.T) {
	r := newWorkerRig(t, 1000, nil)
	ws := r.establish(4)
	ws[0].leave()
	assert.Less(t, r.until(func() bool { return !r.registered(ws[0]) && r.running() == 1000 }), time.Second)
}

func TestShardsWaitForAWorkerThatRestarts(t *testing.T) {
	r := newWorkerRig(t, 30, func(s *protocol.WorkerSettings) { s.KeepFor = 20_000 })
	ws := r.establish(3)
	before := r.m.state.Shards("t")
	for _, w := range ws {
		w.leave()
		r.run(5 * time.Second)
		assert.False(t, r.registered(w))
		assert.Equal(t, 20, r.running())
		r.add(w.call.Name)
		r.until(func() bool { return r.running() == 30 })
	}
	r.run(time.Minute)
	for i, was := range before {
		assert.Equal(t, was.Owner.Node, r.record(i).Owner.Node)
	}
	assert.False(t, slices.ContainsFunc(r.notes, func(n Note) bool { return n.Kind == NotePassPlanned }))
	r.workers[3].leave()
	r.run(time.Second)
	assert.InDelta(t, 20, r.until(func() bool { return r.running() == 30 }).Seconds(), 2)
}

func TestLeaderWaitsForAFleetThatFallsSilent(t *testing.T) {
	r := newWorkerRig(t, 8, nil)
	ws := r.establish(4)
	before := r.m.state.Shards("t")
	silence := func(silent bool) {
		for _, w := range ws[1:] {
			w.silent = silent
		}
	}
	silence(true)
	r.run(45 * time.Second)
	silence(false)
	r.run(workerLease)
	assert.Equal(t, before, r.m.state.Shards("t"))

	silence(true)
	assert.InDelta(t, 63, r.until(func() bool { return r.running() == 8 }).Seconds(), 4)
}

func TestFailedShardIsTriedElsewhereWithBackoff(t *testing.T) {
	r := newWorkerRig(t, 20, nil)
	var tried []string
	for range 2 {
		w := r.add("")
		w.fails = func(shard uint32) bool {
			if shard == 7 {
				tried = append(tried, w.call.Name)
			}
			return shard == 7
		}
	}
	r.run(2 * time.Minute)
	assert.Equal(t, 19, r.running())
	assert.Len(t, tried, 8, "at once, and then after 1, 2, 4, 8, 16 and 32 s")
	assert.Equal(t, tried, slices.Compact(slices.Clone(tried)))
	status, _ := r.m.Workers("t")
	assert.Empty(t, status[0].Unhealthy+status[1].Unhealthy, "the shard is at fault")
	_, reason := r.m.ShardFailure("t", 7)
	assert.Equal(t, "no database", reason)
}

func TestWorkerThatKeepsFailingIsUnhealthy(t *testing.T) {
	for name, breaks := range map[string]func(*testWorker){
		"fails": func(w *testWorker) { w.fails = func(uint32) bool { return true } },
		"hangs": func(w *testWorker) { w.hangs = true },
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkerRig(t, 60, nil)
			r.establish(2)
			broken := r.add("")
			breaks(broken)
			r.tick()
			r.until(func() bool { status, _ := r.m.Workers("t"); return status[2].Unhealthy != "" })
			r.until(func() bool { return r.running() == 60 })
			for range 300 {
				r.tick()
				require.Empty(t, broken.reply.Run, "it is the emptiest, but attracts nothing")
			}
		})
	}
}

func TestUnhealthyWorkersLoseTheirShardsUnlessAllAre(t *testing.T) {
	r := newWorkerRig(t, 40, nil)
	ws := r.establish(20)
	for _, w := range ws {
		w.call.Unhealthy, w.nextAt = "Prometheus\x1b[2J is down", 0
	}
	r.run(workerLease)
	assert.Equal(t, 2, ws[1].shards())
	status, _ := r.m.Workers("t")
	assert.Equal(t, "Prometheus [2J is down", status[0].Unhealthy)

	ws[0].call.Unhealthy, ws[0].nextAt = "", 0
	r.run(29 * time.Second)
	assert.Equal(t, 2, ws[0].shards(), "the others may be about to recover too")
	assert.Less(t, r.until(func() bool { return ws[0].shards() == 40 }), 3*time.Second)
}

func TestWorkerThatJoinsUnhealthyGetsNothing(t *testing.T) {
	r := newWorkerRig(t, 4, func(s *protocol.WorkerSettings) { s.Expect = 2 })
	healthy, sick := r.add(""), r.add("")
	sick.call.Unhealthy = "starting"
	r.until(func() bool {
		require.Empty(t, sick.reply.Run)
		return healthy.shards() == 4
	})
}

func TestNewerProcessTakesANameOnce(t *testing.T) {
	r := newWorkerRig(t, 4, nil)
	older := r.add("a") // as the node
	r.run(2 * workerLease)
	ghost := r.add("a")
	r.call("t", ghost.call)
	ghost.silent = true
	r.run(2 * workerLease)
	assert.Equal(t, 4, older.shards(), "a process that never hears of its registration replaces nobody")

	newer := r.add("a")
	r.until(func() bool { return newer.shards() == 4 && !r.registered(older) })
	twin := r.add("a") // its supervisor starts the older one again
	r.run(15 * time.Minute)
	assert.Equal(t, 4, newer.shards())
	assert.Equal(t, workerapi.Joining, twin.reply.State)
	assert.Contains(t, twin.reply.Detail, "a name of its own")

	newer.silent = true
	r.until(func() bool { return twin.shards() == 4 })
	assert.Equal(t, workerapi.Replaced, r.call("t", newer.call).Replies[0].State)
	assert.Equal(t, who("a"), r.m.state.MemberAt(r.m.state.Newest("a")))
}

func TestNewLeaderKnowsThatAWorkerIsReplaced(t *testing.T) {
	r := newWorkerRig(t, 4, nil)
	older := r.add("x")
	r.run(2 * workerLease)
	older.hangs = true
	newer := r.add("x")
	r.until(func() bool { return older.reply.State == workerapi.Replaced })
	newer.silent = true
	r.failOver()
	r.run(5 * time.Second)
	assert.Equal(t, workerapi.Replaced, older.reply.State, "or it would neither end nor get a shard")
}

func TestChangingNamesLeaveNothingBehind(t *testing.T) {
	r := newWorkerRig(t, 16, nil)
	r.ask(SetRule{Body: protocol.SetRule{Type: "t", Rule: protocol.RulePrefer, Selectors: []string{"zone=b"}}})
	deploy := func(times int) int {
		for range times {
			old := r.workers
			r.workers = slices.Clone(old)
			for range 32 {
				r.add(fmt.Sprintf("pod-%08d", r.started))
			}
			r.run(300 * time.Millisecond)
			for _, w := range old {
				w.leave()
			}
			r.run(time.Second)
			r.workers = r.workers[len(old):]
		}
		snapshot, err := r.m.Snapshot()
		require.NoError(t, err)
		return len(snapshot)
	}
	revision := r.m.state.Revision()
	early := deploy(10)
	assert.InDelta(t, early, deploy(140), 200)
	assert.Equal(t, 16, r.running())
	assert.False(t, r.m.state.NeedsFullMap(revision), "the departures of workers do not displace those of nodes")
	delta := r.m.state.Delta(1, revision).Types[0].Workers
	assert.True(t, delta.All)
	assert.Len(t, delta.Changed, 32)
}

func TestAnyNumberOfShardsIsPossible(t *testing.T) {
	r := newWorkerRig(t, 10, nil)
	ws := r.establish(2)
	r.ask(PinShard{Type: "t", Shard: 1, Node: sharding.NodeID(ws[0].call.Name)})
	r.ask(PinShard{Type: "t", Shard: 9, Node: sharding.NodeID(ws[0].call.Name)})
	r.run(time.Second)
	require.Empty(t, r.ask(Reshard{Type: "t", Shards: 3}).Err)
	r.failOver()
	r.until(func() bool { return ws[0].reply.Shards == 3 && r.running() == 3 })
	assert.Len(t, r.m.state.Pins("t"), 1)
	assert.Equal(t, ws[0].call.Member("t"), r.record(1).Owner)

	assert.Empty(t, r.file(r.workerType("t", 10)), "a file may have an earlier number")
	assert.Empty(t, r.file(r.workerType("t", 3)))
	assert.Equal(t, "num_shards", r.file(r.workerType("t", 7))[0].Code)
	assert.Equal(t, CodeRefused, r.ask(Reshard{Type: "t", Shards: sharding.MaxShards + 1}).Code)
}

func TestWorkerTypesAndOthersDoNotMix(t *testing.T) {
	r := newWorkerRig(t, 4, nil)
	entities := protocol.RegionInfo{Type: "e", NumShards: 4, Hosts: true}
	require.Empty(t, r.file(r.workerType("t", 4), entities))
	assert.Equal(t, CodeRefused, r.call("e", r.add("").call).Code)
	rules := []protocol.SetRule{{Type: "t", Selectors: []string{"e"}}, {Type: "e", Selectors: []string{"t"}}}
	for _, rule := range rules {
		rule.Rule = protocol.RuleColocate
		assert.Equal(t, CodeConflict, r.ask(SetRule{Body: rule}).Code)
	}
	entities.Type = "t"
	assert.Len(t, r.file(entities, r.workerType("e", 4)), 2)
}

func TestClusterWithoutWorkerTypesHasNoRounds(t *testing.T) {
	r := newRig(t, Config{})
	r.cluster(4, "", "a")
	answer := of[WorkersAnswered](r.step(WorkersCalled{Type: "poller"}))[0]
	assert.Equal(t, CodeUnknownType, answer.Code)
	assert.Zero(t, r.m.rounds)
}

func TestWorkerThatLeavesWhileQueuedNeverJoins(t *testing.T) {
	r := newWorkerRig(t, 1, nil)
	var calls []workerapi.Call
	for range 200 {
		calls = append(calls, r.add("").call)
	}
	r.m.rounds.next = r.at.Add(time.Second)
	r.do(WorkersCalled{ID: 1, Type: "t", Calls: calls})
	last := r.workers[199]
	last.call.State = workerapi.Gone
	r.run(3 * time.Second)
	assert.True(t, r.registered(r.workers[198]))
	assert.False(t, r.registered(last))
}

func TestExplanationWhenAllWorkersAreFull(t *testing.T) {
	r := newWorkerRig(t, 2, func(s *protocol.WorkerSettings) { s.MaxShards = 1 })
	r.establish(1)
	assert.Contains(t, r.m.Obstacles("t", 0).Blocked+r.m.Obstacles("t", 1).Blocked, "worker.max_shards")
}
