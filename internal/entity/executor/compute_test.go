package executor

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/sharding"
)

type task struct{ ticket admission.Ticket }

// workersUnderDelay keeps a pool of two processors busy with tasks while goroutines have to wait for a processor. It
// returns the most tasks that run at once towards the end.
func workersUnderDelay(t *testing.T, run func()) (most int32) {
	synctest.Test(t, func(t *testing.T) {
		var group *Group[*task]
		var running, peak atomic.Int32
		pool := New(Tasks[*task]{
			Group:  func(*task) *Group[*task] { return group },
			Ticket: func(x *task) (*admission.Ticket, admission.Class) { return &x.ticket, admission.Caller },
			Run: func(x *task, _ *admission.Grant[*task]) int {
				peak.Store(max(peak.Load(), running.Add(1)))
				run()
				running.Add(-1)
				group.Submit(Submission[*task]{Task: x})
				return 1
			},
		})
		defer pool.Close()
		pool.Resize(2, MaxWorkers)
		group = pool.NewGroup(func() sharding.Instant { return 1 }, nil, nil)
		for i := range 2000 {
			if i < 200 {
				group.Submit(Submission[*task]{Task: &task{}})
			}
			synctest.Wait()
			pool.mu.Lock()
			pool.limitWorkers() // virtual time has no scheduling delay
			pool.mu.Unlock()
			<-time.After(10 * time.Millisecond)
			if i == 1500 {
				peak.Store(0)
			}
		}
		most = peak.Load()
	})
	return most
}

func TestWorkersThatComputeAreBounded(t *testing.T) {
	var computing atomic.Int32
	most := workersUnderDelay(t, func() {
		computing.Add(1)
		defer computing.Add(-1)
		for range 5 { // time slices, which it shares with the others
			<-time.After(time.Duration(max(computing.Load(), 2)) * 5 * time.Millisecond)
		}
	})
	assert.LessOrEqual(t, most, int32(8))
}

func TestWorkersThatSleepAreNotBounded(t *testing.T) {
	most := workersUnderDelay(t, func() { <-time.After(50 * time.Millisecond) })
	assert.Greater(t, most, int32(50), "of 200; the pool grows only while no task is taken")
}

func TestOnlyFrequentDelaysKeepAWorkerLimit(t *testing.T) {
	for interval, kept := range map[time.Duration]bool{30 * time.Millisecond: true, 500 * time.Millisecond: false} {
		synctest.Test(t, func(t *testing.T) {
			pool := &Pool[*task]{limited: []*Group[*task]{{}}, delayed: time.Now()}
			for range 200 {
				<-time.After(interval)
				pool.releaseWorkerLimits(20 * time.Millisecond)
			}
			assert.Equal(t, kept, len(pool.limited) > 0, "a delay every %v", interval)
		})
	}
}
