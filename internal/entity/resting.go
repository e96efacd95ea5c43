package entity

import (
	"container/list"
	"sync"

	"github.com/droverhq/drover/sharding"
)

// A shard that has had no entity in memory for long gives back what it took for them: its log in the store, and its
// maps. The node still owns it. What is left is what a shard has that never got a message, and the timer of its index.
// The next message opens the log again, and so does the next alarm.
//
// Nobody needs the log at that moment: there is no entity to write or read, all that was written is durable, and
// nobody looks through the index.

// quiet has the shards without entities, in the order in which the last one left. Its lock is taken last of all.
type quiet struct {
	mu     sync.Mutex
	shards list.List // of *shard
}

// add puts a shard at the end.
func (q *quiet) add(s *shard, now sharding.Instant) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if s.empty = now; s.spot == nil {
		s.spot = q.shards.PushBack(s)
	} else {
		q.shards.MoveToBack(s.spot)
	}
}

// drop takes a shard out that has left.
func (q *quiet) drop(s *shard) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if s.spot != nil {
		q.shards.Remove(s.spot)
		s.spot = nil
	}
}

// take gives the first shard, if it has been empty since a time; or nil.
func (q *quiet) take(since sharding.Instant) *shard {
	q.mu.Lock()
	defer q.mu.Unlock()
	first := q.shards.Front()
	if first == nil || first.Value.(*shard).empty > since {
		return nil
	}
	q.shards.Remove(first)
	s := first.Value.(*shard)
	s.spot = nil
	return s
}

// emptied notes that a shard has no entity in memory; its lock is held.
func (s *shard) emptied() {
	if s.rt.cfg.Habits.ShardIdleAfter > 0 && !s.stopping && !s.killed.Load() {
		s.rt.quiet.add(s, s.rt.cfg.Now())
	}
}

// restTogether bounds how many shards one Sweep closes.
const restTogether = 4096

// closeIdleLogs closes the shards that have been empty for long enough.
func (r *Runtime) closeIdleLogs(now sharding.Instant) {
	if r.cfg.Habits.ShardIdleAfter <= 0 {
		return
	}
	for range restTogether {
		s := r.quiet.take(now.Add(-r.cfg.Habits.ShardIdleAfter))
		if s == nil {
			return
		}
		s.closeIfIdle()
	}
}

func (s *shard) closeIfIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.cells) > 0 || s.stopping || s.killed.Load() {
		return
	}
	if s.storage != nil && !s.storage.CloseIfIdle() {
		s.emptied() // later, then
		return
	}
	s.cells, s.parked = nil, nil
}
