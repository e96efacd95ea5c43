package entity

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/entity/splitter"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// newNapper returns a splitShop whose entities take 25 ms for each nap.
func newNapper(t *testing.T, ids ...string) *splitShop {
	s := newSplitter(t, sleepy, journal.NewMemory())
	for _, id := range ids {
		s.want(s.ask(id, "plus", 25), protocol.StatusOK, "25")
	}
	s.grantChild()
	return s
}

func (s *splitShop) tellNaps(id string, n int) {
	s.region.Lock()
	defer s.region.Unlock()
	for range n {
		s.Deliver(0, s.epoch, &protocol.Deliver{
			Mode: protocol.Tell, Entity: id, Payload: fmt.Append([]byte{byte(sharding.FormatJSON)}, `{"nap":""}`),
		})
	}
}

func TestSplitWaitsForABacklogOfTells(t *testing.T) {
	for name, duringPause := range map[string]bool{"before the pause": false, "during the pause": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, began := newNapper(t, departing(0)), time.Now()
				if s.tellNaps(departing(0), 1); duringPause {
					time.AfterFunc(10*time.Millisecond, func() { s.tellNaps(departing(0), 1200) })
				} else {
					s.tellNaps(departing(0), 1200)
				}
				synctest.Wait()
				s.tell(protocol.SplitFilling)
				step := <-s.steps
				assert.Equal(t, protocol.SplitFilling, step.To)
				assert.Contains(t, step.Why, departing(0))
				if step.To != protocol.SplitFilling {
					return
				}
				<-time.After(splitter.Tick)
				assert.Empty(t, s.cfg.Pool.scans, "other splits may copy meanwhile")
				s.await(protocol.SplitSwitched)
				assert.InDelta(t, 29, time.Since(began).Seconds(), 2)
			})
		})
	}
}

func TestSteadyTellsDoNotDelayASplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newNapper(t, departing(0), staying(0))
		s.tellNaps(staying(0), 1200)
		s.tellNaps(departing(0), 10) // its mailbox is never empty
		var done atomic.Bool
		defer done.Store(true)
		go func() {
			for !done.Load() {
				s.tellNaps(departing(0), 1)
				<-time.After(25 * time.Millisecond)
			}
		}()
		began := time.Now()
		s.tell(protocol.SplitFilling)
		s.await(protocol.SplitSwitched)
		assert.Less(t, time.Since(began), time.Second)
	})
}

func TestRepeatedBurstsDoNotPreventASplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newNapper(t, departing(0))
		var done atomic.Bool
		defer done.Store(true)
		go func() {
			for i := 0; !done.Load(); i++ {
				if s.tellNaps(departing(1), 100); i%5 == 0 { // these take no time, but pile up during each pause
					s.tellNaps(departing(0), 1)
				}
				<-time.After(5 * time.Millisecond)
			}
		}()
		began := time.Now()
		synctest.Wait()
		s.tell(protocol.SplitFilling)
		s.await(protocol.SplitSwitched)
		assert.Less(t, time.Since(began), 3*time.Second)
	})
}

// The leader holds a drain back until the child is reported as live.
func TestChildIsReportedLiveAfterItsInheritedTells(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newNapper(t, departing(0))
		s.tell(protocol.SplitFilling)
		s.await(protocol.SplitSwitched)
		s.tellNaps(departing(0), 800)
		began := time.Now()
		s.tell(protocol.SplitSwitched)
		s.await(protocol.SplitLive)
		assert.InDelta(t, 20, time.Since(began).Seconds(), 1)
	})
}

func TestDeadLettersOfAKilledShardHaveOneReason(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, a *adder) {
		backlog(s, a, 0)
		reasons := make(chan string, 4*manyEntities)
		s.cfg.NotStarted = func(_ *protocol.Deliver, why error) { reasons <- why.Error() }
		s.Kill(0, s.epoch)
		synctest.Wait()
		counts := map[string]int{}
		for len(reasons) > 0 {
			counts[<-reasons]++
		}
		assert.Equal(t, map[string]int{WhyTaken: 3 * (manyEntities + 50)}, counts)
	})
}
