package entity

import (
	"context"
	"errors"

	"github.com/droverhq/drover/internal/entity/durablehost"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// This file reads durable entities without sending them a message.

// ErrNotDurable says that the entities of a type keep no state.
var ErrNotDurable = errors.New("the entities keep no state")

// Keeps reports whether the entities keep state.
func (r *Runtime) Keeps() bool { return r.cfg.Kind.Keeps() }

// Stored is an entity that has rows.
type Stored = durablehost.Stored

// List returns the entities of shard q.First, which this node must hold a lease for; see durablehost.Shard.List.
func (r *Runtime) List(ctx context.Context, q journal.Listing) ([]Stored, error) {
	if !r.Keeps() {
		return nil, ErrNotDurable
	}
	s := r.shards.get(q.First)
	if s == nil || !s.awaitLease(ctx) || s.Leaving() {
		return nil, ErrNotHere
	}
	acquire := func() (*shardlog.Handle, error) { return r.Acquire(ctx, s.id, shardlog.ForLog) }
	found, err := s.hosts.List(ctx, q, acquire)
	if s.killed.Load() { // its rows may have been dropped meanwhile
		return nil, ErrNotHere
	}
	return found, err
}

// ListShared is List for a range of shards in a store that all nodes share. It needs no lease.
func (r *Runtime) ListShared(ctx context.Context, q journal.Listing) ([]Stored, error) {
	if r.cfg.Store == nil {
		return nil, ErrNotHere
	}
	return r.hosts.List(ctx, r.cfg.Store, q)
}

// Subscribe reports the changes of an entity; see durablehost.Shard.Subscribe.
func (r *Runtime) Subscribe(id sharding.ShardID, entity string, notify func(ended bool)) (cancel func(), err error) {
	if !r.Keeps() {
		return nil, ErrNotDurable
	}
	s := r.shards.get(id)
	if s == nil || s.Leaving() {
		return nil, ErrNotHere
	}
	return s.hosts.Subscribe(entity, notify)
}
