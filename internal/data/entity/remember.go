package entity

import (
	"math"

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
		full := s.storage.WakeAll(capacity)
		if full {
			return
		}
	}
}
