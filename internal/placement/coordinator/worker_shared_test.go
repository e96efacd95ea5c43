package coordinator

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// peak runs for some time, and returns the most shards that a worker has run.
func (r *workerRig) peak(d time.Duration) (most int) {
	for end := r.at.Add(d); r.at < end; r.tick() {
		for _, w := range r.workers {
			most = max(most, w.shards())
		}
	}
	return most
}

func TestHealthChecksThatFailMomentsApartMoveLittle(t *testing.T) {
	for _, c := range []struct {
		workers, most int
		gap           time.Duration
	}{{2, 30, 2 * time.Second}, {4, 15, time.Second}, {4, 20, 5 * time.Second}, {12, 10, 2 * time.Second}} {
		for _, strategy := range []string{"leastshard", "hash"} {
			r := newWorkerRig(t, 60, nil)
			r.ask(SwapStrategy{Type: "t", Spec: specOf(strategy)})
			ws := r.establish(c.workers)
			most, uneven := 0, r.peak(workerLease)-60/c.workers
			for _, reason := range []string{"no database", ""} {
				for _, w := range ws {
					w.call.Unhealthy, w.nextAt = reason, 0
					most = max(most, r.peak(c.gap))
				}
				most = max(most, r.peak(time.Minute))
			}
			assert.LessOrEqual(t, most, c.most+2*uneven, "%v, %s", c, strategy)
			assert.Equal(t, 60, r.running())
		}
	}
}

func TestOneUnhealthyWorkerIsEvacuatedAfterTheGrace(t *testing.T) {
	r := newWorkerRig(t, 60, nil)
	sick := r.establish(2)[0]
	sick.call.Unhealthy, sick.nextAt = "no database", 0
	assert.InDelta(t, 3.5, r.until(func() bool { return sick.shards() == 0 }).Seconds(), 0.5)
}

func TestWorkersAreHealthySoonAfterASharedOutage(t *testing.T) {
	for _, lasts := range []time.Duration{workerTick, 3 * time.Second, 20 * time.Second} {
		r := newWorkerRig(t, 60, func(s *protocol.WorkerSettings) { s.MaxShards = 20 })
		ws := r.establish(4)
		for _, down := range []bool{true, false} {
			for _, w := range ws {
				w.fails, w.nextAt = func(uint32) bool { return down }, 0
			}
			r.run(lasts)
		}
		r.until(func() bool { return r.running() == 60 })
		r.run(workerLease + time.Second)
		status, _ := r.m.Workers("t")
		for _, w := range status {
			assert.Empty(t, w.Unhealthy, "after %v", lasts)
		}
		r.add("")
		r.run(5 * time.Second)
		ws[3].leave()
		r.run(2 * time.Second)
		assert.Equal(t, 60, r.running(), "after %v", lasts)
	}
}

// flap fails the health checks of some workers for every other period, and returns how many shards have moved.
func (r *workerRig) flap(period time.Duration, times int, ws ...*testWorker) (moves int) {
	t := r.m.state.Type("t")
	for k := range 2 * times {
		for _, w := range ws {
			w.call.Unhealthy, w.nextAt = []string{"no database", ""}[k%2], 0
		}
		before := t.Cluster().Index()
		r.run(period)
		for i := range t.NumShards() {
			if t.GrantedAt(i) > before {
				moves++
			}
		}
	}
	return moves
}

func TestWorkerThatKeepsRelapsingIsHeldBack(t *testing.T) {
	for _, c := range []struct {
		period, back time.Duration
		moves        int
	}{
		{time.Second, 20 * time.Second, 45}, {30 * time.Second, 40 * time.Second, 75},
		{3 * time.Minute, 5 * time.Minute, 165}, // it returns five times, the last after 160 s
	} {
		r := newWorkerRig(t, 60, nil)
		w := r.establish(4)[0]
		assert.LessOrEqual(t, r.flap(c.period, max(int(5*time.Minute/c.period), 8), w), c.moves, "%v", c)
		assert.Zero(t, w.shards())
		took := c.period + r.until(func() bool { return w.shards() > 0 })
		assert.InDelta(t, c.back.Seconds(), took.Seconds(), 6, "%v", c)

		r.run(6 * time.Minute)
		r.flap(time.Second, 1, w)
		r.run(workerLease)
		status, _ := r.m.Workers("t")
		assert.Empty(t, status[0].Unhealthy, "its relapses are forgotten")
	}
}

func TestRelapsesDoNotKeepShardsOnAnotherUnhealthyWorker(t *testing.T) {
	r := newWorkerRig(t, 60, nil)
	ws := r.establish(4)
	ws[0].call.Unhealthy, ws[0].nextAt = "disk full", 0
	r.flap(time.Second, 30, ws[1])
	assert.Zero(t, ws[0].shards())
}

func TestSharedOutagesHoldNoWorkerBack(t *testing.T) {
	r := newWorkerRig(t, 60, nil)
	ws := r.establish(4)
	for range 6 {
		assert.Zero(t, r.flap(3*time.Second, 1, ws...))
		r.run(workerLease)
		status, _ := r.m.Workers("t")
		for _, w := range status {
			assert.Empty(t, w.Unhealthy)
		}
	}
}

// callbackWorker applies all its shards in one callback, which takes some time, and never overlaps with the next.
type callbackWorker struct {
	call                workerapi.Call
	run, applying, done []workerapi.Grant
	failed              []workerapi.Grant
	endsAt              sharding.Instant // 0: no callback is running
}

// step ends and begins a callback, and calls the leader.
func (w *callbackWorker) step(r *workerRig, takes time.Duration, check func([]workerapi.Grant) error) {
	without := func(list []workerapi.Grant, others ...workerapi.Grant) []workerapi.Grant {
		return slices.DeleteFunc(slices.Clone(list), func(g workerapi.Grant) bool { return slices.Contains(others, g) })
	}
	if w.endsAt != 0 && r.at >= w.endsAt {
		w.endsAt = 0
		if check(w.applying) == nil {
			w.done = w.applying
		} else {
			w.failed = append(w.failed, without(w.applying, w.done...)...)
		}
	}
	wanted := without(w.run, w.failed...)
	if w.endsAt == 0 && !slices.Equal(wanted, w.done) {
		w.applying, w.endsAt = wanted, r.at.Add(takes)
	}
	w.call.Busy = append(without(wanted, w.done...), without(w.done, wanted...)...)
	w.call.Running, w.call.Failed = without(w.done, w.call.Busy...), w.failed
	if reply := r.call("t", w.call).Replies[0]; reply.LeaseMS > 0 {
		w.call.Seen, w.run = reply.Revision, reply.Run
		w.failed = without(w.failed, without(w.failed, reply.Run...)...)
	}
}

func (r *workerRig) addCallbackWorker() *callbackWorker {
	w := r.add("")
	w.silent = true
	return &callbackWorker{call: w.call}
}

func TestShardsThatFailInOneCallbackReturnApart(t *testing.T) {
	check := func(shards []workerapi.Grant) error {
		if slices.ContainsFunc(shards, func(g workerapi.Grant) bool { return g.Shard() == 7 }) {
			return errors.ErrUnsupported
		}
		return nil
	}
	for _, c := range []struct {
		shards, workers int
		takes, within   time.Duration
	}{
		{60, 2, 0, 15 * time.Second}, {60, 1, 0, 20 * time.Second}, {400, 2, 0, 30 * time.Second},
		{60, 2, 5 * time.Second, 2 * time.Minute},
	} {
		r := newWorkerRig(t, uint32(c.shards), nil)
		var ws []*callbackWorker
		for range c.workers {
			ws = append(ws, r.addCallbackWorker())
		}
		took := r.until(func() bool {
			running := 0
			for _, w := range ws {
				w.step(r, c.takes, check)
				running += len(w.done)
			}
			return running == c.shards-1
		})
		assert.Less(t, took, c.within, "%v", c)
	}
}

func TestWaitForARunningCallbackDoesNotCountAsAStart(t *testing.T) {
	r := newWorkerRig(t, 16, func(s *protocol.WorkerSettings) { s.Timeout = 15_000 })
	r.ask(Pause{On: true})
	r.establish(1)
	w, ticks := r.addCallbackWorker(), 0
	r.until(func() bool {
		w.step(r, 14*time.Second, func([]workerapi.Grant) error { return nil })
		ticks++
		if ticks%20 == 0 && ticks <= 200 {
			move := MoveShard{Type: "t", Shard: sharding.ShardID(ticks / 20), To: sharding.NodeID(w.call.Name)}
			require.Empty(t, r.ask(move).Err)
		}
		require.False(t, slices.ContainsFunc(r.notes, func(n Note) bool { return n.Kind == NoteShardsTimedOut }))
		return len(w.done) == 10
	})
}

func TestStartRatePacesRestartsAfterAnOutage(t *testing.T) {
	for _, newLeader := range []bool{false, true} {
		r := newWorkerRig(t, 100, func(s *protocol.WorkerSettings) { s.StartEvery, s.Timeout = 200_000, 5000 })
		ws := r.establish(4)
		r.run(time.Minute)
		before := r.m.state.Shards("t")
		for _, w := range ws {
			w.silent, w.call.Running = true, nil
		}
		r.run(2 * workerLease)
		if newLeader {
			r.failOver()
		}
		for _, w := range ws {
			w.silent = false
		}
		for second := 1; second <= 20; second++ {
			r.run(time.Second)
			require.InDelta(t, 5*second, r.running(), 5)
		}
		assert.Equal(t, before, r.m.state.Shards("t"))
	}
}

func TestSlowStartRateDoesNotDependOnUptime(t *testing.T) {
	r := newWorkerRig(t, 2, func(s *protocol.WorkerSettings) { s.StartEvery = (2 * time.Hour).Microseconds() })
	r.establish(1)
	assert.Equal(t, 1, r.running())
	assert.Contains(t, r.m.Obstacles("t", 1).Blocked, "worker.start_rate")
}

func TestExpectWaitsWhileWorkersArrive(t *testing.T) {
	r := newWorkerRig(t, 8, func(s *protocol.WorkerSettings) { s.Expect = 4 })
	for range 3 {
		r.add("")
		r.run(50 * time.Second)
	}
	assert.Zero(t, r.running())
	r.add("")
	assert.Equal(t, 2, r.peak(time.Second))
}

func TestNewLeaderListsRunningWorkersAsUp(t *testing.T) {
	r := newWorkerRig(t, 8, nil)
	r.establish(1)
	r.failOver()
	status, _ := r.m.Workers("t")
	assert.Equal(t, workerapi.Up, status[0].State)
}

func TestPinToAFullWorkerIsRefused(t *testing.T) {
	r := newWorkerRig(t, 4, func(s *protocol.WorkerSettings) { s.MaxShards = 2 })
	ws := r.establish(2)
	pin := func(owner *testWorker) string {
		shard := sharding.ShardID(owner.call.Running[0].Shard())
		return r.ask(PinShard{Type: "t", Shard: shard, Node: sharding.NodeID(ws[0].call.Name)}).Code
	}
	assert.Equal(t, CodeConflict, pin(ws[1]))
	assert.Empty(t, pin(ws[0]))
}

func TestRebalanceGoesOnWithOtherShardsAfterAFailedStart(t *testing.T) {
	r := newWorkerRig(t, 6, nil)
	r.establish(1)
	w := r.add("")
	w.fails = func(shard uint32) bool { return shard == 0 }
	assert.Less(t, r.until(func() bool { return w.shards() == 3 }), 2*workerLease)
}
