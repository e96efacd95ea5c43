package entity

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/entity/durablehost"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// fresh are shards that have come to this node since the last look.
type fresh struct {
	mu     sync.Mutex
	shards []sharding.ShardID
}

func (f *fresh) add(id sharding.ShardID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.shards = append(f.shards, id)
}

func (f *fresh) take() []sharding.ShardID {
	f.mu.Lock()
	defer f.mu.Unlock()
	shards := f.shards
	f.shards = nil
	return shards
}

// openTogether is how many shards are opened at once, so that they share the store's commits.
const openTogether = 64

// openShardsWithTimers opens the recently started shards that have rows in their timer index. Of all
// others nothing is read before the first message, unless entities are to be remembered.
func (r *Runtime) openShardsWithTimers() {
	came := r.fresh.take()
	if len(came) == 0 {
		return
	}
	go func() {
		slices.Sort(came)
		stirring, err := r.cfg.Store.Stirring(context.Background(), r.cfg.Type, came)
		if err != nil {
			time.Sleep(shardlog.WakePause)
			for _, id := range came {
				r.fresh.add(id)
			}
			return
		}
		for part := range slices.Chunk(stirring, openTogether) {
			var opens sync.WaitGroup
			for _, id := range part {
				if s := r.shards.get(id); s != nil {
					opens.Go(func() {
						if _, err := s.storage.Open(s.ctx); err != nil && s.ctx.Err() == nil {
							r.fresh.add(id)
						}
					})
				}
			}
			opens.Wait()
		}
		if r.cfg.Habits.Remember {
			r.remember(came)
		}
	}()
}

// resetTimers sets the timers of all shards again, if the machine's clock was set since the last Sweep.
func (r *Runtime) resetTimers() {
	if !r.cfg.Kind.Keeps() {
		return
	}
	offset := r.cfg.Wall().Sub(r.began.Round(0)) - time.Since(r.began)
	if change := offset - r.offset; change.Abs() < durablehost.ClockTolerance {
		return
	}
	r.offset = offset
	for _, s := range r.shards.all() {
		s.storage.ResetTimer()
	}
}

// remember has the entities of shards that have come to this node in memory again, where a type asks for that: those
// that have a state or an alarm. It takes one shard at a time, and a few entities at a time, so that those who send
// messages meanwhile find room and a worker. It ends at the bound of entities in memory, and once the cache has
// evicted one: whoever came next would have another one leave.
func (r *Runtime) remember(came []sharding.ShardID) {
	r.recalls.Lock()
	defer r.recalls.Unlock()
	evicted := r.cfg.Cache.Evicted()
	capacity := func() int {
		switch most := r.cfg.Habits.MaxLive; {
		case r.cfg.Cache.Evicted() > evicted:
			return 0
		case most > 0:
			return most - int(r.live.Load())
		}
		return math.MaxInt
	}
	for _, id := range came {
		s := r.shards.get(id)
		if s == nil {
			continue
		}
		full := s.hosts.WakeAll(capacity)
		if full {
			return
		}
	}
}
