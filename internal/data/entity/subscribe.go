package entity

import (
	"context"
	"errors"
	"sync"

	"github.com/droverhq/drover/sharding"
)

// ErrNotDurable says that the entities of a type keep no state.
var ErrNotDurable = errors.New("the entities keep no state")

// Keeps reports whether the entities keep state.
func (r *Runtime) Keeps() bool { return r.cfg.Kind.Keeps() }

// subscriptions are those to the entities of one generation of a shard. They do not depend on the entity being in
// memory, and nothing waits for them.
type subscriptions struct {
	mu       sync.Mutex
	byEntity map[string]map[*subscription]struct{}
}

type subscription struct{ notify func(ended bool) }

// changingCode is a service whose code can be replaced. Subscribers hear of that as they do of a record.
type changingCode interface {
	OnChange(notify func()) (cancel func())
}

// Subscribe calls notify(false) whenever an entity has appended a record. That is before the commit: a read that is
// sent then waits for it. It calls notify(true) once this generation of the shard has ended, after which changes go
// unreported. notify must not block, and may still be called while cancel runs.
func (r *Runtime) Subscribe(id sharding.ShardID, entity string, notify func(ended bool)) (cancel func(), err error) {
	if !r.Keeps() {
		return nil, ErrNotDurable
	}
	s := r.shards.get(id)
	if s == nil || s.leaves() {
		return nil, ErrNotHere
	}
	s.storage.subscribed.CompareAndSwap(nil, &subscriptions{byEntity: map[string]map[*subscription]struct{}{}})
	all, sub := s.storage.subscribed.Load(), &subscription{notify}
	all.mu.Lock()
	defer all.mu.Unlock()
	if !s.serves(entity) {
		return nil, ErrNotHere
	}
	if all.byEntity[entity] == nil {
		all.byEntity[entity] = map[*subscription]struct{}{}
	}
	all.byEntity[entity][sub] = struct{}{}
	stop := context.AfterFunc(s.ctx, func() { notify(true) })
	forgetCode := func() {}
	if code, ok := r.cfg.Service.(changingCode); ok {
		forgetCode = code.OnChange(func() { notify(false) })
	}
	return func() {
		stop()
		forgetCode()
		all.mu.Lock()
		defer all.mu.Unlock()
		if delete(all.byEntity[entity], sub); len(all.byEntity[entity]) == 0 {
			delete(all.byEntity, entity)
		}
	}, nil
}

// changed notifies the subscribers of an entity. In a shard that has had none, it costs one atomic load.
func (f *shardStorage) changed(entity string) {
	all := f.subscribed.Load()
	if all == nil {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for sub := range all.byEntity[entity] { // unordered: each is told
		sub.notify(false)
	}
}

// endDepartedSubscriptions follows a split.
func (f *shardStorage) endDepartedSubscriptions() {
	all := f.subscribed.Load()
	if all == nil {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for id, subs := range all.byEntity { // unordered: each is told
		if !f.shard.serves(id) {
			for sub := range subs {
				sub.notify(true)
			}
		}
	}
}

// allChanged notifies all subscribers, after a restore.
func (f *shardStorage) allChanged() {
	all := f.subscribed.Load()
	if all == nil {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, subs := range all.byEntity { // unordered: each is told
		for sub := range subs {
			sub.notify(false)
		}
	}
}
