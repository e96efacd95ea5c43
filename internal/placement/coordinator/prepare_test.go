package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const loadTime = 20 * time.Second

func (r *workerRig) addPreparing() *testWorker {
	w := r.add("")
	w.call.Prepares, w.loadTime = true, loadTime
	return w
}

// newPreparingRig has one shard, whose move from its owner to a target has just begun.
func newPreparingRig(t *testing.T) (r *workerRig, owner, target *testWorker) {
	r = newWorkerRig(t, 1, nil)
	owner = r.addPreparing()
	r.run(2 * workerLease)
	target = r.addPreparing()
	r.run(2 * workerLease)
	require.Empty(t, r.ask(MoveShard{Type: "t", To: sharding.NodeID(target.call.Name)}).Err)
	r.run(time.Second)
	require.Len(t, target.call.Preparing, 1)
	return r, owner, target
}

// unserved runs for some time, and returns the longest for which the map has named no server for a shard.
func (r *workerRig) unserved(d time.Duration) (longest time.Duration) {
	servedAt := map[int]sharding.Instant{}
	for end := r.at.Add(d); r.at < end; r.tick() {
		for i, rec := range r.m.state.Shards("t") {
			if rec.State == protocol.Homed && !rec.Starting || servedAt[i] == 0 {
				servedAt[i] = r.at
			}
			longest = max(longest, r.at.Sub(servedAt[i]))
		}
	}
	return longest
}

func TestOwnerServesWhileTheTargetPrepares(t *testing.T) {
	r, owner, target := newPreparingRig(t)
	assert.Contains(t, r.m.Obstacles("t", 0).Blocked, "has prepared it")
	assert.Zero(t, r.unserved(loadTime/2))
	r.failOver()
	assert.Zero(t, r.unserved(loadTime/4))
	assert.Equal(t, 1, owner.shards())
	assert.Less(t, r.unserved(loadTime), 500*time.Millisecond)
	assert.Equal(t, 1, target.shards())
	assert.Empty(t, target.reply.Prepare)
}

func TestMapNamesNoWorkerThatIsStillStarting(t *testing.T) {
	r, _, target := newPreparingRig(t)
	target.hangs = true
	r.run(3 * time.Minute)
	r.failOver()
	assert.True(t, r.record(0).Starting, "worker.timeout does not apply")
	assert.Equal(t, sharding.NodeID(target.call.Name), r.record(0).Owner.Node)
	r.run(time.Minute)
	took := r.until(func() bool { return r.record(0).State == protocol.Fenced })
	assert.InDelta(t, 240, took.Seconds(), 10, "a new leader begins worker.prepare_timeout again")
}

func TestAShardThatMovesWhileItStartsIsNotCalledServed(t *testing.T) {
	r, owner, target := newPreparingRig(t)
	target.hangs = true
	r.run(time.Minute)
	require.True(t, r.record(0).Starting)
	require.Empty(t, r.ask(MoveShard{Type: "t", To: sharding.NodeID(owner.call.Name)}).Err)
	r.run(time.Second)
	assert.Equal(t, "nobody serves it: worker w0002 is still starting it, and worker w0001 prepares to take it over",
		r.m.Obstacles("t", 0).Blocked)
}

func TestEndedPreparationStopsNoOwner(t *testing.T) {
	for name, end := range map[string]func(r *workerRig, target *testWorker){
		"it fails":          func(_ *workerRig, w *testWorker) { w.loadFails = true },
		"the target dies":   func(_ *workerRig, w *testWorker) { w.silent = true },
		"the target leaves": func(_ *workerRig, w *testWorker) { w.leave() },
		"it is unhealthy":   func(_ *workerRig, w *testWorker) { w.call.Unhealthy = "ill" },
		"it is drained":     func(r *workerRig, _ *testWorker) { r.ask(DrainType{Type: "t", Node: "w0002", On: true}) },
		"an operator":       func(r *workerRig, _ *testWorker) { r.ask(MoveShard{Type: "t", To: "w0001"}) },
	} {
		t.Run(name, func(t *testing.T) {
			r, owner, target := newPreparingRig(t)
			end(r, target)
			assert.Zero(t, r.unserved(time.Minute))
			assert.Equal(t, []int{1, 1}, []int{owner.shards(), owner.starts})
			assert.Zero(t, r.record(0).Target)
		})
	}
}

func TestTargetGetsTheShardOfAnOwnerThatEnds(t *testing.T) {
	for name, end := range map[string]func(owner *testWorker){
		"dies":         func(w *testWorker) { w.silent = true },
		"fails":        func(w *testWorker) { w.fails = func(uint32) bool { return true } },
		"is unhealthy": func(w *testWorker) { w.call.Unhealthy = "ill" },
	} {
		r, owner, target := newPreparingRig(t)
		r.addPreparing()
		target.loadTime = time.Hour
		end(owner)
		r.ask(SwapStrategy{Type: "t", Spec: specOf("hash")})
		assert.Less(t, r.until(func() bool { return r.record(0).Owner.Node != "w0001" }), 12*time.Second, name)
		assert.Equal(t, sharding.NodeID("w0002"), r.record(0).Owner.Node, name)
	}
}

func TestTimeoutAbortsOnlyOptionalMoves(t *testing.T) {
	r := newWorkerRig(t, 2, func(s *protocol.WorkerSettings) { s.PrepareTimeout = 60_000 })
	owner := r.addPreparing()
	r.run(2 * workerLease)
	target := r.addPreparing()
	target.loadTime = time.Hour
	assert.Zero(t, r.unserved(2*time.Minute))
	assert.Equal(t, 2, owner.shards())
	_, first := r.m.ShardFailure("t", 0)
	_, second := r.m.ShardFailure("t", 1)
	assert.Contains(t, first+second, "worker.prepare_timeout")

	owner.leave()
	assert.Less(t, r.until(func() bool { return target.shards() == 2 }), 65*time.Second)
}

func TestFailingPreparationsBackOff(t *testing.T) {
	r, owner, target := newPreparingRig(t)
	target.loadTime, target.loadFails = 0, true
	r.ask(DrainType{Type: "t", Node: "w0001", On: true})
	r.notes = nil
	assert.Zero(t, r.unserved(5*time.Minute))
	assert.Less(t, len(r.notes), 30)
	target.loadFails = false
	r.run(20 * time.Minute)
	assert.Zero(t, owner.shards())
}

func TestShardThatKillsItsTargetsStaysWhereItIs(t *testing.T) {
	r := newWorkerRig(t, 2, nil)
	r.addPreparing()
	r.run(2 * workerLease)
	target, deaths := r.addPreparing(), 0
	for end := r.at.Add(9 * time.Minute); r.at < end; r.tick() {
		if len(target.call.Preparing) > 0 {
			target.silent, deaths = true, deaths+1
			target = r.addPreparing()
		}
	}
	assert.LessOrEqual(t, deaths, 4, "two for each shard")
	assert.Equal(t, 2, r.workers[0].starts)
}

func TestDeployOfWorkersThatPrepare(t *testing.T) {
	r := newWorkerRig(t, 256, nil)
	for range 16 {
		r.addPreparing()
	}
	r.run(2 * workerLease)
	for _, old := range r.workers[:16] {
		old.leave()
		assert.Less(t, r.unserved(loadTime+2*time.Second), 500*time.Millisecond)
		assert.Less(t, r.unserved(loadTime), 500*time.Millisecond)
		require.False(t, r.registered(old))
		r.addPreparing()
	}
	assert.Less(t, r.unserved(workerLease+3*loadTime), 500*time.Millisecond)
	for _, w := range r.workers[16:] {
		assert.Equal(t, 16, w.shards())
	}
	assert.False(t, r.input.Stoppable, "a policy may not exchange them")
}

func TestEditsWaitForNoPreparation(t *testing.T) {
	for name, e := range map[string]protocol.EditNames{
		"pause":  {Pause: []string{"a"}},
		"delete": {Delete: []string{"a"}},
		"rule":   {Put: []protocol.NamedShard{{Name: "a", Require: "zone=eu"}}},
		"data":   {Put: []protocol.NamedShard{{Name: "a", Data: []byte("2")}}},
	} {
		r := newNamedRig(t, nil, "us")
		r.put(protocol.NamedShard{Name: "a"})
		target := r.addPreparing()
		r.run(2 * workerLease)
		r.ask(MoveShard{Type: "t", Name: "a", To: "w0002"})
		r.run(time.Second)
		require.Equal(t, "a", target.names[target.call.Preparing[0]].Name)
		old := r.byName()["a"].Grant
		require.Empty(t, r.edit(e).Err)
		r.run(time.Second)
		assert.NotContains(t, r.workers[0].call.Running, old, name)
		assert.Empty(t, target.reply.Prepare, name)
	}
}

func TestAbortedPreparationsAreNotRepeatedAtOnce(t *testing.T) {
	drain := func(r *workerRig) { r.ask(DrainType{Type: "t", Node: "w0001", On: true}) }
	leave := func(r *workerRig) { r.workers[0].leave() }
	fails := func(w *testWorker) { w.loadTime, w.loadFails = 0, true }
	ill := func(w *testWorker) { w.call.Unhealthy = "ill" }
	for name, c := range map[string]struct {
		owner  func(*workerRig)
		target func(*testWorker)
	}{
		"the owner leaves, and the target fails":        {leave, fails},
		"the owner leaves, and the target is unhealthy": {leave, ill},
		"the owner drains, and the target is unhealthy": {drain, ill},
	} {
		r, _, target := newPreparingRig(t)
		c.target(target)
		r.run(time.Second)
		c.owner(r)
		r.notes = nil
		r.run(time.Minute)
		assert.Less(t, len(r.notes), 30, name)
	}
}

func TestPinEndsThePreparationOfAnotherWorker(t *testing.T) {
	for _, pin := range []sharding.NodeID{"w0001", "w0003"} {
		r, _, target := newPreparingRig(t)
		r.addPreparing()
		r.run(workerLease + time.Second)
		require.Empty(t, r.ask(PinShard{Type: "t", Node: pin}).Err)
		r.run(time.Minute)
		assert.Equal(t, pin, r.record(0).Owner.Node)
		assert.Zero(t, target.starts)
	}
}

func TestNameThatCannotBePreparedRestartsNoOther(t *testing.T) {
	r := newNamedRig(t, nil, "eu")
	r.put(protocol.NamedShard{Name: "bad", Require: "zone=eu"})
	r.ask(PinShard{Type: "t", Name: "bad", Node: "w0001"})
	target := r.addPreparing()
	target.call.Zone, target.loadTime = "eu", 0
	r.addIn("us")
	r.put(items("good", 5, "")...)
	r.run(2 * time.Minute)
	require.NotZero(t, target.shards())
	target.loadFails = true
	r.ask(PinShard{Type: "t", Name: "bad", Node: "w0002"})
	starts := r.starts()
	r.run(5 * time.Minute)
	assert.Equal(t, starts, r.starts())
}
