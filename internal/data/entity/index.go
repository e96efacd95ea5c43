package entity

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// wants gives the entity's times for the index, from the results of Due.
func (k *keeping) wants(at time.Time, open bool) (i shardlog.Timers) {
	switch {
	case open:
		i.Due = shardlog.AtOnce
	case !at.IsZero():
		i.Due = at.UnixNano()
	}
	if e, ok := k.keeper.(keeper.Keeper); ok {
		i.Expires = e.Expires()
	}
	return i
}

// repairIndex replaces the row that has woken the entity, if it is out of date. An entity that cannot be read keeps
// its rows, for a release that can.
func (k *keeping) repairIndex(x *call, at int64) error {
	if at == 0 || k.indexed.Has(at) || k.unreadable(x) != nil {
		return nil
	}
	log, err := k.storage.Open(x)
	if err != nil {
		return err
	}
	return k.append(log, k.indexed.Replace(k.cell.id, shardlog.Timers{Due: at}))
}

// leaves says that the shard is about to leave this node, or has left it.
func (s *shard) leaves() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stopping || s.killed.Load()
}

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
