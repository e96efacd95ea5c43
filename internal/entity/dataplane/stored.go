package dataplane

import (
	"context"
	"fmt"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// This file is what watching and listing entities need from the data plane.

// CheckStored returns why the entities of a type cannot be read from their store, as far as this node can tell without
// asking another.
func (p *Plane) CheckStored(t sharding.TypeName) error {
	s, err := p.region(t)
	switch {
	case err != nil:
		return err
	case s.runtime != nil && !s.runtime.Keeps():
		return NotDurable(t)
	case p.active.Load() == 0:
		return &problem.Error{Kind: problem.Unavailable, Detail: "this node has not joined its cluster yet"}
	}
	return nil
}

// NotDurable is what a client is told for entity.ErrNotDurable.
func NotDurable(t sharding.TypeName) error {
	return &problem.Error{
		Kind:   problem.NotDurable,
		Detail: fmt.Sprintf("the entities of type %q are not durable", t),
		Hint:   "only entities with a stored state can be watched and listed: send this one a message instead",
	}
}

// Subscribe is that of the type's entity.Runtime.
func (p *Plane) Subscribe(t sharding.TypeName, id string, notify func(ended bool)) (cancel func(), err error) {
	s := p.shell(t)
	if s == nil || s.runtime == nil {
		return nil, entity.ErrNotHere
	}
	return s.runtime.Subscribe(s.shardOf(id), id, notify)
}

// List is List or ListShared of the type's entity.Runtime.
func (p *Plane) List(ctx context.Context, q journal.Listing, shared bool) ([]entity.Stored, error) {
	switch s := p.shell(q.Type); {
	case s == nil || s.runtime == nil:
		return nil, entity.ErrNotHere
	case shared:
		return s.runtime.ListShared(ctx, q)
	default:
		return s.runtime.List(ctx, q)
	}
}

// MapAdvances returns a channel that has a token whenever this node's map has advanced, until stop is called.
func (p *Plane) MapAdvances() (advanced <-chan struct{}, stop func()) {
	c := p.watches.add()
	return c, func() { p.watches.remove(c) }
}
