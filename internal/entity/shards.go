package entity

import (
	"sync"
	"sync/atomic"

	"github.com/droverhq/drover/sharding"
)

// shards has the shards on this node by number. Each message looks for its own, so that takes no lock. The zero value
// is empty.
type shards struct {
	places atomic.Pointer[[]atomic.Pointer[shard]]
	count  atomic.Int64
	mu     sync.Mutex // held by who changes them
}

func (l *shards) table() []atomic.Pointer[shard] {
	if places := l.places.Load(); places != nil {
		return *places
	}
	return nil
}

func (l *shards) get(id sharding.ShardID) *shard {
	if places := l.table(); int(id) < len(places) {
		return places[id].Load()
	}
	return nil
}

// set puts a shard in its place and gives the one that was there.
func (l *shards) set(s *shard) *shard {
	l.mu.Lock()
	defer l.mu.Unlock()
	if places := l.table(); int(s.id) >= len(places) {
		more := make([]atomic.Pointer[shard], 2*int(s.id)+1)
		for i := range places {
			more[i].Store(places[i].Load())
		}
		l.places.Store(&more)
	}
	old := l.table()[s.id].Swap(s)
	if old == nil {
		l.count.Add(1)
	}
	return old
}

// drop takes a shard out, unless another generation has its place.
func (l *shards) drop(s *shard) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.get(s.id) == s {
		l.table()[s.id].Store(nil)
		l.count.Add(-1)
	}
}

// all gives them by number.
func (l *shards) all() (out []*shard) {
	places := l.table()
	for i := range places {
		if s := places[i].Load(); s != nil {
			out = append(out, s)
		}
	}
	return out
}
