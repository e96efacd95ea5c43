package entity

import (
	"context"
	"errors"

	"github.com/droverhq/drover/sharding"
)

// ErrNotDurable says that the entities of a type keep no state.
var ErrNotDurable = errors.New("the entities keep no state")

// Keeps reports whether the entities keep state.
func (r *Runtime) Keeps() bool { return r.cfg.Kind.Keeps() }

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
	unsubscribe := s.storage.Subscribers.Add(entity, s.serves, notify)
	if unsubscribe == nil {
		return nil, ErrNotHere
	}
	stop := context.AfterFunc(s.ctx, func() { notify(true) })
	forgetCode := func() {}
	if code, ok := r.cfg.Service.(changingCode); ok {
		forgetCode = code.OnChange(func() { notify(false) })
	}
	return func() {
		stop()
		forgetCode()
		unsubscribe()
	}, nil
}
