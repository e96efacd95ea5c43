package shardlog

import (
	"sync"
	"sync/atomic"
)

// Subscribers are notified of the changes of a shard's entities, whether or not those are in memory. The zero value is
// empty. Its lock is held during the callbacks, which must not block.
type Subscribers struct {
	used     atomic.Bool // so that Notify costs one atomic load in a shard that never had any
	mu       sync.Mutex
	byEntity map[string]map[*subscription]struct{}
}

type subscription struct{ notify func(ended bool) }

// Add subscribes to an entity. It returns nil if the shard no longer serves it, which is checked atomically with
// respect to EndMoved.
func (s *Subscribers) Add(entity string, serves func(string) bool, notify func(ended bool)) (cancel func()) {
	s.used.Store(true)
	sub := &subscription{notify}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !serves(entity) {
		return nil
	}
	if s.byEntity == nil {
		s.byEntity = map[string]map[*subscription]struct{}{}
	}
	if s.byEntity[entity] == nil {
		s.byEntity[entity] = map[*subscription]struct{}{}
	}
	s.byEntity[entity][sub] = struct{}{}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.byEntity[entity], sub)
		if len(s.byEntity[entity]) == 0 {
			delete(s.byEntity, entity)
		}
	}
}

// Notify reports a change of an entity.
func (s *Subscribers) Notify(entity string) {
	if !s.used.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for sub := range s.byEntity[entity] { // unordered: each is notified
		sub.notify(false)
	}
}

// EndMoved ends the subscriptions to the entities that the shard no longer serves after a split.
func (s *Subscribers) EndMoved(serves func(string) bool) {
	s.notifyAll(true, func(id string) bool { return !serves(id) })
}

func (s *Subscribers) notifyAll(ended bool, match func(string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, subs := range s.byEntity { // unordered: each is notified
		if match(id) {
			for sub := range subs {
				sub.notify(ended)
			}
		}
	}
}
