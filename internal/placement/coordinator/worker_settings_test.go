package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
)

// These tests combine the settings of a worker type with each other, and with failures.

func TestShardStaysAwayFromWhereItFails(t *testing.T) {
	for name, attract := range map[string]func(*workerRig){
		"hash": func(r *workerRig) { r.ask(SwapStrategy{Type: "t", Spec: specOf("hash")}) },
		"prefer": func(r *workerRig) {
			r.ask(SetRule{Body: protocol.SetRule{Type: "t", Rule: protocol.RulePrefer, Selectors: []string{"zone=a"}}})
			r.add("").call.Zone = "a"
			r.add("").call.Zone = "a"
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkerRig(t, 30, nil)
			attract(r)
			r.establish(4)
			down, failing := 0, 0
			for range 4000 {
				for _, w := range r.workers { // it fails on its first two owners
					if failing < 2 && w.fails == nil && w.call.Member("t") == r.record(7).Owner {
						w.fails, failing = func(shard uint32) bool { return shard == 7 }, failing+1
					}
				}
				r.tick()
				down += 30 - r.running()
			}
			assert.Equal(t, 2, failing)
			assert.Less(t, down, 50, "ticks")
		})
	}
}

func TestKeptShardsLeaveTheStartsToOthers(t *testing.T) {
	r := newWorkerRig(t, 60, func(s *protocol.WorkerSettings) { s.KeepFor = 600_000 })
	ws := r.establish(3)
	r.settings.StartEvery = 1_000_000
	r.file(r.workerType("t", 60))
	ws[0].leave()
	r.run(2 * time.Second)
	ws[1].silent = true
	assert.Less(t, r.until(func() bool { return ws[2].shards() == 40 }), 35*time.Second)
}

func TestFailingShardsLeaveTheStartsToOthers(t *testing.T) {
	r := newWorkerRig(t, 40, func(s *protocol.WorkerSettings) { s.StartEvery = 6_000_000 })
	for range 3 {
		r.add("").fails = func(shard uint32) bool { return shard < 12 }
	}
	r.run(6 * time.Minute)
	assert.Equal(t, 28, r.running())
}

func TestExpectOutlastsALeader(t *testing.T) {
	r := newWorkerRig(t, 30, func(s *protocol.WorkerSettings) { s.Expect = 3 })
	w := r.add("")
	r.run(5 * time.Second)
	r.failOver()
	r.run(5 * time.Second)
	assert.Zero(t, w.shards())
	r.run(time.Minute)
	assert.Equal(t, 30, w.shards())
}

func TestExpectDoesNotDelayAReshard(t *testing.T) {
	r := newWorkerRig(t, 30, func(s *protocol.WorkerSettings) { s.Expect = 3 })
	r.establish(3)[0].leave()
	r.run(5 * time.Second)
	r.ask(Reshard{Type: "t", Shards: 40})
	assert.Less(t, r.until(func() bool { return r.running() == 40 }), 5*time.Second)
}

func TestPinnedShardIsRetriedOnItsWorker(t *testing.T) {
	r := newWorkerRig(t, 30, nil)
	w := r.establish(3)[0]
	r.ask(PinShard{Type: "t", Shard: 7, Node: w.call.Member("t").Node})
	r.run(5 * time.Second)
	failed := r.record(7).Epoch
	w.fails = func(shard uint32) bool { return shard == 7 && r.record(7).Epoch == failed }
	r.until(func() bool { return r.record(7).Epoch > failed && r.running() == 30 })
	assert.Equal(t, w.call.Member("t"), r.record(7).Owner)
}

// The workers hear of changes only when they renew, which is less often than worker.timeout.
func TestTimeoutBeginsWhenTheWorkerIsTold(t *testing.T) {
	r := newWorkerRig(t, 30, func(s *protocol.WorkerSettings) { s.Timeout = 1000 })
	ws := r.establish(3)
	r.notes, ws[0].silent = nil, true
	for tick := range 600 {
		for k, w := range ws[1:] {
			w.silent, w.nextAt = (tick+11*k)%33 != 0, 0
		}
		r.tick()
	}
	assert.Equal(t, 30, ws[1].shards()+ws[2].shards())
	for _, note := range r.notes {
		assert.NotEqual(t, NoteShardsTimedOut, note.Kind)
	}
}
