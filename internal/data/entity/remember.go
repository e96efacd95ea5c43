package entity

import (
	"errors"
	"time"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// remember has the entities of shards that have come to this node in memory again, where a type asks for that: those
// that have kept anything. It takes one shard after the other, and a few entities at a time, so that those who send
// messages meanwhile find room and a worker. It ends at the bound of entities in memory, and once the cache has
// evicted one: whoever came next would have another one leave.
func (r *Runtime) remember(came []sharding.ShardID) {
	r.recalls.Lock()
	defer r.recalls.Unlock()
	evicted := r.cfg.Cache.Evicted()
	for _, id := range came {
		if s := r.shards.get(id); s != nil && !s.recall(evicted) {
			return
		}
	}
}

// recall wakes the entities of a shard, until it leaves. It returns false if there is no room for more. evicted is
// the count of the cache when remembering began.
func (s *shard) recall(evicted uint64) bool {
	for after := ""; !s.leaves(); {
		room := shardlog.WakeBatch
		if most := s.rt.cfg.Habits.MaxLive; most > 0 {
			room = min(room, most-int(s.rt.live.Load()))
		}
		if room <= 0 || s.rt.cfg.Cache.Evicted() > evicted {
			return false
		}
		ids, err := s.kept(after, room)
		if errors.Is(err, journal.ErrFenced) || errors.Is(err, journal.ErrLost) || errors.Is(err, shardlog.ErrSealed) {
			return true
		}
		for _, id := range ids {
			s.wake(id, 0)
			after = id
		}
		if errors.Is(err, journal.ErrDamaged) {
			return true // the others come with their first message
		}
		pause := shardlog.WakePause
		if err != nil {
			pause = retryDelay
		} else if len(ids) == 0 {
			return true
		}
		select {
		case <-time.After(pause):
		case <-s.ctx.Done():
		}
	}
	return true
}

// kept gives the ids of the next entities that have kept something.
func (s *shard) kept(after string, most int) ([]string, error) {
	log, err := s.storage.Open(s.ctx)
	if err == nil {
		err = s.storage.CheckServing(s.ctx, log)
	}
	if err != nil {
		return nil, err
	}
	return log.Entities(s.ctx, after, most)
}
