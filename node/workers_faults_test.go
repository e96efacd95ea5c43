package node

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// The leader yields before the leases of workers expire, although its disk is not slow enough to count as hung.
func TestSlowDiskOfTheLeaderStopsNoWorker(t *testing.T) {
	for _, ms := range []time.Duration{700, 1300, 2000, 2800} {
		latency := ms * time.Millisecond
		bubble.Run(t, latency.String(), func(t *testing.T) {
			var slow atomic.Value
			f := newFleetWithBuiltins(t)
			f.beforeSync = func(machine string) {
				if slow.Load() == machine {
					bubble.Sleep(latency)
				}
			}
			for _, name := range []string{"a", "b", "c"} {
				f.start(f.withPoller(name))
			}
			f.settled()
			bubble.Sleep(15 * time.Second) // until all vote
			var pollers []*poller
			for k := range 4 {
				pollers = append(pollers, f.startPoller(fmt.Sprint("w", k), ""))
			}
			leader := f.leader()
			leader.awaitPollers(t, 3, 3, 3, 3)
			bubble.Sleep(15 * time.Second)
			slow.Store(leader.cfg.Name)
			bubble.Sleep(20 * time.Second)
			slow.Store("")
			assert.NotEqual(t, leader.cfg.Name, f.leader().cfg.Name)
			for _, p := range pollers {
				assert.Zero(t, p.stopped.Load())
			}
		})
	}
}

func TestEventsNameAShardThatKillsItsWorkers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleetWithBuiltins(t)
		a := f.start(f.withPoller("a"))
		f.settled()
		for k := range 6 {
			f.startPoller(fmt.Sprint("w", k), "").fragile.Store(true)
		}
		bubble.Sleep(80 * time.Second)
		a.awaitEvent(t, events.ShardsFailed, "1 shard of poller failed: 7. A shard is in quarantine")
		a.awaitPollers(t, numShards-1)
		deadly := a.awaitTrouble(t, "deadly")
		assert.EqualValues(t, 7, deadly.Shard)
		assert.Contains(t, deadly.Failure, "have died")
		a.awaitSamples(t, `drover_worker_quarantined_shards{type="poller"} 1`)
		assert.NotEqual(t, spec.PlanSafe, operate(t, a, spec.Plan, spec.PlanRequest{}).Verdict)
	})
}
