package entity

import (
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

type echo struct{}

func (echo) Receive(_ sharding.Context, m int) (int, error) { return m, nil }

// While many ask, each has its turn: between an ask and its answer about as many others are answered as there are who
// ask. Two who had the processor to themselves would see none.
//
// The time is virtual, because workers stop yielding if that takes long, as it does on a busy machine.
func TestThoseWhoAskTakeTurns(t *testing.T) {
	synctest.Test(t, testThoseWhoAskTakeTurns)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // with more processors, callers also take turns by chance
	synctest.Test(t, testThoseWhoAskTakeTurns)
}

func testThoseWhoAskTakeTurns(t *testing.T) {
	const callers, asks = 64, 300
	var replies [callers]chan struct{}
	for i := range replies {
		replies[i] = make(chan struct{}, 1)
	}
	now := func() sharding.Instant { return sharding.Instant(time.Now().UnixNano()) }
	pool := NewPool()
	r := New(Config{
		Type: "echo",
		Kind: sharding.NewKind("echo", func(sharding.Context) sharding.Entity[int, int] {
			return echo{}
		}, sharding.Options[int, int]{}),
		Pool:   pool,
		Logger: slog.New(slog.DiscardHandler),
		Now:    now,
		Reply: func(_ sharding.ShardID, _ sharding.Epoch, _ sharding.Member, r protocol.Reply) {
			replies[r.Ask] <- struct{}{}
		},
	})
	defer pool.Close()
	defer r.Close()
	r.Start(1, 1)
	r.Extend([]protocol.ShardEpoch{{Shard: 1, Epoch: 1}}, now().Add(time.Hour))

	round := func() (median int64) {
		var answered atomic.Int64
		var region sync.Mutex // one at a time brings messages
		between := make([]int64, callers*asks)
		var all sync.WaitGroup
		for caller := range callers {
			all.Go(func() {
				for i := range asks {
					before := answered.Load()
					region.Lock()
					r.Deliver(1, 1, &protocol.Deliver{
						Mode:    protocol.Ask,
						Ask:     uint64(caller),
						Entity:  "e",
						Payload: []byte{byte(sharding.FormatJSON), '1'},
					})
					region.Unlock()
					<-replies[caller]
					between[caller*asks+i] = answered.Add(1) - before
				}
			})
		}
		all.Wait()
		slices.Sort(between)
		return between[len(between)/2]
	}
	for range 50 { // other processes may be in the way of some
		if round() > callers/4 {
			return
		}
	}
	t.Error("whoever asks is answered before the others ask")
}
