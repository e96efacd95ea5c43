package entity

import (
	"context"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// Stored is an entity that has rows.
type Stored struct {
	Shard    sharding.ShardID
	ID       string
	HasState bool // false after a deletion, which leaves some rows
}

// List returns the entities of shard q.First, which this node must hold a lease for. It sees every change that was
// acknowledged before the call, and wakes no entity. It sets the type, the last shard and the keys of q itself.
func (r *Runtime) List(ctx context.Context, q journal.Listing) ([]Stored, error) {
	if !r.cfg.Kind.Keeps() {
		return nil, ErrNotDurable
	}
	s := r.shards.get(q.First)
	if s == nil || !s.awaitCover(ctx) || s.leaves() {
		return nil, ErrNotHere
	}
	q.Last = q.First
	found, err := r.listShard(ctx, s, q)
	if s.killed.Load() { // its rows may have been dropped meanwhile
		return nil, ErrNotHere
	}
	return found, err
}

func (r *Runtime) listShard(ctx context.Context, s *shard, q journal.Listing) ([]Stored, error) {
	store := s.storage.Store()
	applying, ok := store.(journal.Applying)
	if !ok {
		return r.list(ctx, store, q)
	}
	// Opening a log costs a write on each replica, so a shard that has nothing to list is not opened.
	if !applying.Behind(journal.Place{Type: r.cfg.Type, Shard: s.id}) {
		first := q
		first.Limit = 1
		if found, err := r.list(ctx, store, first); err != nil || len(found) == 0 {
			return nil, err
		}
	}
	h, err := r.Acquire(ctx, s.id, shardlog.ForLog)
	if err != nil {
		return nil, err
	}
	defer h.Close()
	if _, err := h.Journal().Rows(ctx, 0, "", nil, 1); err != nil { // waits until all that is durable is applied
		return nil, err
	}
	return r.list(ctx, store, q)
}

// ListShared is List for a range of shards in a store that all nodes share. It needs no lease.
func (r *Runtime) ListShared(ctx context.Context, q journal.Listing) ([]Stored, error) {
	if r.cfg.Store == nil {
		return nil, ErrNotHere
	}
	return r.list(ctx, r.cfg.Store, q)
}

func (r *Runtime) list(ctx context.Context, store journal.Store, q journal.Listing) ([]Stored, error) {
	q.Type, q.Probe, q.Fetch = r.cfg.Type, []byte(keeper.StateKey), []byte(keeper.MetaKey)
	found, err := store.List(ctx, q)
	if len(found) == 0 {
		return nil, err
	}
	_, durable := r.cfg.Kind.NewKeeper().(keeper.Keeper) // for any other Keeper, every row is state
	out := make([]Stored, len(found))
	for i, e := range found {
		out[i] = Stored{e.Shard, e.ID, !durable || e.Probed || keeper.HasEvents(e.Fetched)}
	}
	return out, err
}
