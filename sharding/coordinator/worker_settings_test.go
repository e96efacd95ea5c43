package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding/protocol"
)

// These tests combine the settings of a worker type with each other, and with failures.

func TestShardStaysAwayFromWhereItFails(t *testing.T) {
	for name, attract := range map[string]func(*workerRig){
		"hash": func(r *workerRig) { r.ask(SwapStrategy{Type: "t", Spec: specOf("hash")}) },
		"prefer": func(r *workerRig) {
			r.ask(SetRule{Body: protocol.SetRule{Type: "t", Rule: protocol.RulePrefer, Selectors: []string{"zone=a"}}})
			r.add("").call.Zone = "a"
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkerRig(t, 30, nil)
			attract(r)
			r.establish(3)
			for _, w := range r.workers {
				if w.call.Member("t") == r.record(7).Owner {
					w.fails = func(shard uint32) bool { return shard == 7 }
				}
			}
			down := 0
			for range 4000 {
				r.tick()
				down += 30 - r.running()
			}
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
