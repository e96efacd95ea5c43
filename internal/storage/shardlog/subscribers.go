package shardlog

import (
	"sync"
	"sync/atomic"
)

// Subscribers are notified of the changes of a shard's entities, whether or not those are in memory. The zero value is
// empty. Its lock is held during the callbacks, which must not block.
type Subscribers struct {
	all atomic.Pointer[subscriptions] // nil until the first one, so that Notify costs one atomic load
}

type subscriptions struct {
	mu       sync.Mutex
	byEntity map[string]map[*subscription]struct{}
}

type subscription struct{ notify func(ended bool) }

// Add subscribes to an entity. It returns nil if the shard no longer serves it, which is checked atomically with
// respect to EndDeparted.
func (s *Subscribers) Add(entity string, serves func(string) bool, notify func(ended bool)) (cancel func()) {
	s.all.CompareAndSwap(nil, &subscriptions{byEntity: map[string]map[*subscription]struct{}{}})
	all, sub := s.all.Load(), &subscription{notify}
	all.mu.Lock()
	defer all.mu.Unlock()
	if !serves(entity) {
		return nil
	}
	if all.byEntity[entity] == nil {
		all.byEntity[entity] = map[*subscription]struct{}{}
	}
	all.byEntity[entity][sub] = struct{}{}
	return func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		delete(all.byEntity[entity], sub)
		if len(all.byEntity[entity]) == 0 {
			delete(all.byEntity, entity)
		}
	}
}

// Notify reports a change of an entity.
func (s *Subscribers) Notify(entity string) {
	all := s.all.Load()
	if all == nil {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for sub := range all.byEntity[entity] { // unordered: each is notified
		sub.notify(false)
	}
}

// EndDeparted ends the subscriptions to the entities that the shard no longer serves after a split.
func (s *Subscribers) EndDeparted(serves func(string) bool) {
	s.notifyAll(true, func(id string) bool { return !serves(id) })
}

func (s *Subscribers) notifyAll(ended bool, match func(string) bool) {
	all := s.all.Load()
	if all == nil {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for id, subs := range all.byEntity { // unordered: each is notified
		if match(id) {
			for sub := range subs {
				sub.notify(ended)
			}
		}
	}
}
