package entity

import (
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/entity/executor"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// slow is an entity that takes its time.
type slow struct{ receive, stop func(sharding.Context) }

func (s *slow) Receive(ctx sharding.Context, _ string) (int, error) { s.receive(ctx); return 0, nil }
func (s *slow) Stop(ctx sharding.Context)                           { s.stop(ctx) }

// slowRuntime has one shard, 1, under epoch 1. Its clock is that of the test, so that it can live in a bubble.
func slowRuntime(t testing.TB, pool *Pool, s *slow) (r *Runtime, stopped <-chan sharding.ShardID) {
	began, ended := time.Now(), make(chan sharding.ShardID, 16)
	now := func() sharding.Instant { return sharding.Instant(time.Hour + time.Since(began)) }
	made := func(sharding.Context) sharding.Entity[string, int] { return s }
	r = New(Config{Type: "slow", Pool: pool, Now: now, Logger: slog.New(slog.DiscardHandler),
		Kind:       sharding.NewKind("slow", made, sharding.Options[string, int]{}),
		Reply:      func(sharding.ShardID, sharding.Epoch, sharding.Member, protocol.Reply) {},
		Stopped:    func(id sharding.ShardID, _ sharding.Epoch) { ended <- id },
		NotStarted: func(d *protocol.Deliver, why error) { t.Errorf("not begun by %s: %s", d.Entity, why) },
		Misfit:     func(d *protocol.Deliver, why string) { t.Errorf("a message to %s: %s", d.Entity, why) },
		Panicked:   func() { t.Error("an entity panicked") },
	})
	r.Start(1, 1)
	r.Extend([]protocol.ShardEpoch{{Shard: 1, Epoch: 1}}, now().Add(24*time.Hour))
	return r, ended
}

func tell(r *Runtime, id string) {
	r.Deliver(1, 1, &protocol.Deliver{Entity: id, Payload: append([]byte{byte(sharding.FormatJSON)}, `"x"`...)})
}

const many = 300

// Handlers that wait hold up nobody else: many of them take about as long as one, be it with messages or with Stop.
func TestHandlersThatWaitRunSideBySide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pause := func(sharding.Context) { time.Sleep(50 * time.Millisecond) }
		pool := NewPool()
		var handled sync.WaitGroup
		receive := func(ctx sharding.Context) { pause(ctx); handled.Done() }
		r, stopped := slowRuntime(t, pool, &slow{receive: receive, stop: pause})
		handled.Add(many)
		for i := range many {
			tell(r, fmt.Sprint(i))
		}
		began := time.Now()
		handled.Wait()
		assert.Less(t, time.Since(began), 100*time.Millisecond, "messages")
		synctest.Wait()
		began = time.Now()
		r.Stop(1, 1)
		<-stopped
		assert.Less(t, time.Since(began), 100*time.Millisecond, "stops")
		pool.Close()
	})
}

// A cell that is submitted while workers are on their way to others gets one too, whoever was quicker to take which.
func TestPoolLosesNoWakeUp(t *testing.T) {
	pool := NewPool()
	var open atomic.Int64
	block := make(chan struct{})
	r, _ := slowRuntime(t, pool, &slow{
		receive: func(sharding.Context) { open.Add(1); <-block },
		stop:    func(sharding.Context) {},
	})
	soon := func(what string, ok func() bool) {
		t.Helper()
		require.Eventually(t, ok, 10*time.Second, 50*time.Microsecond, what)
	}
	for round := range 300 { // all workers are idle when it begins, and each of its messages needs one of its own
		n := 1 + round%(3*runtime.GOMAXPROCS(0))
		for i := range n {
			tell(r, fmt.Sprint("e", i))
		}
		soon(fmt.Sprintf("round %d: all of %d run", round, n), func() bool { return open.Load() == int64(n) })
		for range n {
			block <- struct{}{}
		}
		open.Store(0)
		soon("those that were added end", func() bool {
			stats := pool.workers.Stats()
			return stats.Workers <= stats.Base
		})
	}
	r.Close()
	pool.Close()
}

// An entity that waits for the answer of another leaves its place to the next one, however many do so.
func TestAsksTakeNoPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, nil)
		s.cfg.Pool.workers.Resize(2, executor.MaxWorkers) // one for the entity that takes its time
		began := time.Now()
		for i := range many {
			s.ask(fmt.Sprint("asker", i), "through", `"slow"`, 0)
		}
		s.want(s.ask("other", "plus", 1, 0), protocol.StatusOK, "1")
		assert.Zero(t, time.Since(began), "the pool has had to find out that it is held up")
		synctest.Wait()
		assert.Equal(t, many, s.cfg.Pool.workers.Stats().Blocked)
	})
}
