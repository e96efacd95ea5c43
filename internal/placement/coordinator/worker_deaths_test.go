package coordinator

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// deathRig has shards that kill their workers, and a supervisor.
type deathRig struct {
	*workerRig
	deadly   []uint32
	after    time.Duration // for which a worker survives a deadly shard
	lifetime time.Duration // of every new process, if it is not 0
	restarts bool

	diesAt    map[*testWorker]sharding.Instant
	restartAt map[*testWorker]sharding.Instant
	deaths    int
	harmed    int // sound shards that have died with a worker
}

func newDeathRig(t *testing.T, shards uint32, workers int) *deathRig {
	return newLimitedDeathRig(t, shards, workers, workerapi.MaxShards)
}

func newLimitedDeathRig(t *testing.T, shards uint32, workers int, maxShards uint32) *deathRig {
	r := &deathRig{
		workerRig: newWorkerRig(t, shards, func(s *protocol.WorkerSettings) { s.MaxShards = maxShards }),
		diesAt:    map[*testWorker]sharding.Instant{}, restartAt: map[*testWorker]sharding.Instant{}, restarts: true,
	}
	r.establish(workers)
	require.EqualValues(t, shards, r.running())
	return r
}

func (r *deathRig) kill(w *testWorker) {
	w.silent, r.deaths = true, r.deaths+1
	for _, g := range w.call.Running {
		if !slices.Contains(r.deadly, g.Shard()) {
			r.harmed++
		}
	}
	if r.restarts {
		r.restartAt[w] = r.at.Add(time.Second)
	}
}

// play runs for some time, or until a condition holds.
func (r *deathRig) play(d time.Duration, done func() bool) {
	isDeadly := func(g workerapi.Grant) bool { return slices.Contains(r.deadly, g.Shard()) }
	for end := r.at.Add(d); r.at < end && (done == nil || !done()); {
		r.tick()
		for _, w := range r.workers {
			if r.diesAt[w] == 0 && !w.silent && slices.ContainsFunc(w.call.Running, isDeadly) {
				r.diesAt[w] = r.at.Add(r.after)
			}
			if !w.silent && r.diesAt[w] != 0 && r.at >= r.diesAt[w] {
				r.kill(w)
			}
			if r.restartAt[w] != 0 && r.at >= r.restartAt[w] {
				delete(r.restartAt, w)
				next := r.add(w.call.Name)
				if r.lifetime > 0 {
					r.diesAt[next] = r.at.Add(r.lifetime)
				}
			}
		}
	}
}

// named returns the shards whose quarantine the log has told of.
func (r *deathRig) named() (shards []uint32) {
	for _, n := range r.notes {
		if n.Kind == NoteShardsFailed && strings.Contains(n.Text, "quarantine") {
			shards = append(shards, uint32(n.Shard))
		}
	}
	slices.Sort(shards)
	return slices.Compact(shards)
}

func (r *deathRig) awaitNames(n int) {
	r.play(30*time.Minute, func() bool { return len(r.named()) >= n })
}

func TestDeadlyShardIsNamedWithinFiveDeathsAndThenHarmsNoOther(t *testing.T) {
	for _, c := range []struct {
		strategy string
		restarts bool
		after    time.Duration
	}{
		{"leastshard", true, 0}, {"leastshard", false, 0}, {"hash", true, 0}, {"leastshard", true, 40 * time.Second},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			r := newDeathRig(t, 1000, 16)
			r.ask(SwapStrategy{Type: "t", Spec: specOf(c.strategy)})
			r.run(time.Minute)
			r.deadly, r.restarts, r.after = []uint32{7}, c.restarts, c.after
			r.awaitNames(1)
			assert.Equal(t, r.deadly, r.named())
			assert.LessOrEqual(t, r.deaths, 5)
			_, reason := r.m.ShardFailure("t", 7)
			assert.Contains(t, reason, "5 workers")
			assert.Contains(t, r.m.Obstacles("t", 7).Blocked, "quarantine")

			r.deaths, r.harmed = 0, 0
			r.play(8*time.Minute, nil)
			assert.Zero(t, r.harmed)
			assert.LessOrEqual(t, r.deaths, 4, "after 10 s, and 1, 2 and 4 minutes")
			assert.Equal(t, c.restarts, r.deaths > 0, "it is tried only on new processes")
			assert.GreaterOrEqual(t, r.running(), 999)
		})
	}
}

func TestQuarantineOutlastsTheLeaderAndEndsWithTheFault(t *testing.T) {
	r := newDeathRig(t, 60, 4)
	r.deadly, r.after = []uint32{7}, 2*time.Second
	r.play(time.Minute, func() bool { return r.deaths == 3 })
	r.failOver()
	r.awaitNames(1)
	require.Equal(t, r.deadly, r.named())
	r.harmed = 0
	r.failOver()
	r.play(5*time.Minute, func() bool { return !r.record(7).Owner.IsZero() })
	r.failOver() // while it is being tried
	r.play(5*time.Minute, nil)
	assert.Zero(t, r.harmed)

	r.deadly = nil
	r.play(20*time.Minute, nil)
	assert.Equal(t, 60, r.running())
	for _, w := range r.workers {
		assert.True(t, w.silent || w.shards() == 15, "the spare is in use again")
	}
}

func TestQuarantinedShardIsNotHandedToAnotherWorker(t *testing.T) {
	r := newDeathRig(t, 60, 4)
	r.deadly, r.after = []uint32{7}, 5*time.Second
	r.awaitNames(1)
	r.play(5*time.Minute, func() bool { return !r.record(7).Owner.IsZero() })
	r.harmed = 0
	isSpare := func(w *testWorker) bool { return w.call.Member("t") == r.record(7).Owner }
	r.workers[slices.IndexFunc(r.workers, isSpare)].leave()
	r.run(time.Second)
	clear(r.diesAt)
	r.restarts = false
	r.play(3*time.Minute, nil)
	assert.Zero(t, r.harmed)
	assert.Contains(t, r.m.Obstacles("t", 7).Blocked, "start one")
}

func TestSeveralDeadlyShardsAreAllNamed(t *testing.T) {
	for _, workers := range []int{1, 2, 3, 8} {
		r := newDeathRig(t, 120, workers)
		r.deadly = []uint32{7, 8, 100}
		began := r.at
		r.awaitNames(3)
		t.Logf("%d workers: %d deaths in %v", workers, r.deaths, r.at.Sub(began))
		assert.Equal(t, r.deadly, r.named(), "%d workers", workers)
		r.harmed = 0
		r.play(3*time.Minute, nil)
		assert.Zero(t, r.harmed)
	}
}

func TestKilledWorkersAccuseNoShard(t *testing.T) {
	for name, story := range map[string]func(r *deathRig, old []*testWorker){
		"a lost zone": func(r *deathRig, old []*testWorker) {
			for _, w := range old[:len(old)/2] {
				r.kill(w)
				r.play(2*time.Second, nil)
			}
		},
		"deploys": func(r *deathRig, _ []*testWorker) {
			rng := rand.New(rand.NewPCG(1, 2))
			for _, gap := range []time.Duration{3 * time.Second, 12 * time.Second, 15 * time.Second, time.Minute} {
				old := slices.DeleteFunc(slices.Clone(r.workers), func(w *testWorker) bool { return w.silent })
				rng.Shuffle(len(old), func(a, b int) { old[a], old[b] = old[b], old[a] })
				for _, w := range old {
					r.kill(w)
					r.play(gap, nil)
				}
				r.play(time.Minute, nil)
			}
		},
		"a deploy that starts the new workers first": func(r *deathRig, old []*testWorker) {
			r.restarts = false
			r.establish(len(old))
			for _, w := range old {
				r.kill(w)
				r.play(12*time.Second, nil)
			}
		},
		"random faults": func(r *deathRig, old []*testWorker) {
			rng := rand.New(rand.NewPCG(3, 4))
			for k := 0; k < 40 && len(old) > 4; k++ {
				live := slices.DeleteFunc(slices.Clone(r.workers), func(w *testWorker) bool { return w.silent })
				for _, victim := range rng.Perm(len(live))[:2] {
					r.kill(live[victim])
				}
				r.play(15*time.Second, nil)
			}
		},
		"a scale-in": func(r *deathRig, old []*testWorker) {
			r.restarts = false
			for _, w := range slices.Backward(old[1:]) {
				r.kill(w)
				r.play(12*time.Second, nil)
			}
		},
		"a bad machine": func(r *deathRig, old []*testWorker) {
			r.lifetime = 25 * time.Second
			r.kill(old[0])
			r.play(6*time.Minute, nil)
		},
		"a release that dies of any shard": func(r *deathRig, _ []*testWorker) {
			for i := range r.m.state.Type("t").NumShards() {
				r.deadly = append(r.deadly, i)
			}
			if len(r.deadly) > len(r.workers) { // otherwise it cannot be told from shards that are all deadly
				r.play(6*time.Minute, nil)
			}
			r.deadly = nil
			r.play(time.Minute, nil)
		},
		"a bad release": func(r *deathRig, old []*testWorker) {
			r.lifetime = 50 * time.Second
			for _, w := range old {
				r.kill(w)
				r.play(r.lifetime/time.Duration(len(old)), nil)
			}
			r.play(6*time.Minute, nil)
		},
	} {
		for _, size := range [][2]int{{1, 2}, {8, 8}, {60, 4}, {300, 8}} {
			r := newDeathRig(t, uint32(size[0]), size[1])
			story(r, slices.Clone(r.workers))
			r.lifetime = 0
			r.play(2*time.Minute, nil)
			assert.Empty(t, r.named(), "%s, with shards and workers %v", name, size)
			assert.Equal(t, size[0], r.running(), "%s, with shards and workers %v", name, size)
		}
	}
}

func TestSuspectThatFailsOnAWorkerIsTriedOnAnother(t *testing.T) {
	r := newDeathRig(t, 60, 6)
	r.deadly, r.restarts = []uint32{7}, false
	r.play(time.Minute, func() bool { return r.deaths == 2 })
	var first *testWorker
	for _, w := range r.workers {
		w.fails = func(shard uint32) bool {
			if shard == 7 && first == nil {
				first = w
			}
			return shard == 7 && w == first
		}
	}
	r.deadly = nil
	r.play(time.Minute, nil)
	require.NotNil(t, first)
	assert.Equal(t, 60, r.running())
}

func TestQuarantineEndsAfterADeployThatRemovesTheSpareLast(t *testing.T) {
	for _, c := range []struct {
		strategy         string
		tried, newLeader bool // the spare is trying the shard when it leaves; the leader changes then
	}{
		{"leastshard", false, false}, {"hash", false, false},
		{"leastshard", true, false}, {"leastshard", false, true}, {"leastshard", true, true},
	} {
		r := newDeathRig(t, 60, 4)
		r.ask(SwapStrategy{Type: "t", Spec: specOf(c.strategy)})
		r.deadly = []uint32{7}
		r.awaitNames(1)
		r.play(5*time.Minute, nil)
		r.deadly = nil
		old := slices.DeleteFunc(slices.Clone(r.workers), func(w *testWorker) bool { return w.silent })
		slices.SortStableFunc(old, func(a, b *testWorker) int { return b.shards() - a.shards() })
		for _, w := range old {
			r.establish(1) // so it has shards before the old one leaves
			if c.tried && w == old[len(old)-1] {
				r.until(func() bool { return w.shards() == 1 })
			}
			w.leave()
		}
		if c.newLeader {
			r.failOver()
		}
		r.play(10*time.Minute, nil)
		assert.Equal(t, 60, r.running(), "%v", c)
	}
}

func TestNoWorkerIsEmptiedDuringATrial(t *testing.T) {
	for _, newLeader := range []bool{false, true} {
		r := newDeathRig(t, 60, 4)
		r.deadly, r.after = []uint32{7}, 2*time.Second
		r.awaitNames(1)
		r.play(3*time.Minute, func() bool { return r.deaths == 6 })
		r.play(15*time.Second, nil)
		r.establish(2)
		r.restarts, r.deaths = false, 0
		r.play(3*time.Minute, func() bool { return !r.record(7).Owner.IsZero() })
		if newLeader {
			r.failOver()
		}
		r.play(10*time.Minute, nil)
		assert.Equal(t, 1, r.deaths, "no process has joined since that trial began")
		assert.Equal(t, 59, r.running())
	}
}

func TestSpareThatIsUnhealthyDuringATrialStaysTheSpare(t *testing.T) {
	for _, newWorker := range []bool{false, true} {
		r := newDeathRig(t, 60, 4)
		r.deadly, r.after = []uint32{7}, 40*time.Second
		r.awaitNames(1)
		r.establish(1)
		r.play(5*time.Minute, func() bool { return !r.record(7).Owner.IsZero() })
		r.play(time.Second, nil)
		r.harmed = 0
		isSpare := func(w *testWorker) bool { return w.call.Member("t") == r.record(7).Owner }
		r.flap(time.Second, 1, r.workers[slices.IndexFunc(r.workers, isSpare)])
		if newWorker {
			r.add("")
		}
		r.play(2*time.Minute, nil)
		assert.Zero(t, r.harmed, "with a new worker: %v", newWorker)
	}
}

func TestSuspectGetsTheOnlyWorkerWithRoom(t *testing.T) {
	r := newLimitedDeathRig(t, 4, 4, 1)
	r.deadly = []uint32{0}
	r.awaitNames(1)
	assert.Equal(t, r.deadly, r.named())
	r.deadly = nil
	r.play(2*time.Minute, nil)
	assert.Equal(t, 4, r.running())
}

func TestTheListOfWorkersNamesTheSpare(t *testing.T) {
	r := newDeathRig(t, 60, 4)
	r.deadly = []uint32{7}
	r.play(10*time.Minute, nil)
	all, _ := r.m.Workers("t")
	var notes []string
	for _, w := range all {
		if w.Warning != "" {
			notes = append(notes, w.Warning)
		}
	}
	assert.Equal(t, []string{"kept as a spare, because shard 7 is in quarantine"}, notes)
}
