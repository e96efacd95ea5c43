package entity

import (
	"context"
	"maps"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/data/admission"
	"github.com/droverhq/drover/internal/data/splitter"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// This file connects a shard to its shardlog.Log.

// ErrNotHere says that this node does not serve a shard at present.
var ErrNotHere = shardlog.ErrNotHere

const (
	// Alarms stay in the index until their type has room for them. While wakeAhead of its entities run or wait with
	// background work, a shard wakes only one per pause, and none if that one would wait for longer than maxWakeWait.
	// Sends are refused from a shorter wait on, so they cannot keep alarms out.
	wakeAhead   = 2048
	maxWakeWait = 20 * time.Second
	// retryDelay is the delay after an error of the store.
	retryDelay = time.Second
)

func (r *Runtime) logConfig() *shardlog.Config {
	c := &r.cfg
	cfg := &shardlog.Config{
		Type: c.Type, Now: c.Now, Wall: c.Wall, Logger: c.Logger, Layout: r.splits.layout.Load, Commits: c.Commits,
	}
	if c.Store != nil {
		cfg.Capacity = r.group
	}
	return cfg
}

// logOwner implements shardlog.Owner and durablehost.Status.
type logOwner struct{ *shard }

func (s logOwner) Wake(entity string, at int64) { s.wake(entity, at) }
func (s logOwner) Leaving() bool                { return s.leaves() }
func (s logOwner) Ended() bool                  { return s.killed.Load() }
func (s logOwner) Serves(id string) bool        { return s.serves(id) }
func (s logOwner) Opened()                      { s.opened() }
func (s logOwner) Failed()                      { go s.rt.restart(s.shard) }

func (s logOwner) Reply(to sharding.Member, r protocol.Reply) { s.rt.cfg.Reply(s.id, s.epoch, to, r) }

func (s logOwner) Congested(woken int) bool {
	return woken > 0 && s.rt.group.Background() >= wakeAhead || s.rt.group.Wait(admission.Background) > maxWakeWait
}

func (s logOwner) AwaitLease(ctx context.Context) (mayServe, owns bool) {
	mayServe = s.awaitLease(ctx)
	return mayServe, int64(s.rt.cfg.Now()) < s.until()
}

func (s logOwner) Appended(rows []journal.Row) {
	if a := s.attempt.Load(); a != nil && a.parent == s.shard {
		a.attempt.Appended(rows)
	}
}

func (s logOwner) Unsealed() {
	if s.rt.cfg.Habits.Remember && s.rt.cfg.Store != nil {
		s.rt.fresh.add(s.id)
	}
}

func (s logOwner) PassivateAll(ctx context.Context) error {
	s.mu.Lock()
	cells := maps.Clone(s.cells)
	s.mu.Unlock()
	for len(cells) > 0 {
		for _, c := range s.idleCells() {
			c.passivate()
		}
		if err := sleep(ctx, time.Millisecond); err != nil {
			return err
		}
		s.mu.Lock()
		maps.DeleteFunc(cells, func(id string, c *cell) bool { return s.cells[id] != c })
		s.mu.Unlock()
	}
	return nil
}

// closeLog closes the log of a shard that has ended.
func (s *shard) closeLog() {
	s.hosts.DropStuck()
	s.storage.Close()
}

// Acquire returns a handle to the log of a shard that this node holds a lease for. The caller must close it.
func (r *Runtime) Acquire(ctx context.Context, id sharding.ShardID, p shardlog.Purpose) (*shardlog.Handle, error) {
	request, from := shardlog.Request{Purpose: p, Shard: id, Layout: r.splits.layout.Load()}, id
	if request.Layout != nil {
		from = request.Layout.Serving(id)
	}
	s := r.shards.get(from)
	if s == nil || s.storage == nil || !s.awaitLease(ctx) || s.leaves() {
		return nil, ErrNotHere
	}
	if from == id {
		return s.storage.Acquire(ctx, request)
	}
	request.OnClose = s.pinAlias(id)
	if request.OnClose != nil {
		return s.storage.Acquire(ctx, request)
	}
	if err := sleep(ctx, splitter.Tick/10); err != nil {
		return nil, err
	}
	return r.Acquire(ctx, id, p)
}

// pinAlias keeps a child from switching until unpin is called. It returns nil if it is too late for that.
func (s *shard) pinAlias(child sharding.ShardID) (unpin func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if a := s.attempt.Load(); a != nil && a.freeze.Load() != thawed || !s.rt.splits.layout.Load().IsAlias(child) {
		return nil
	}
	s.aliasPins++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.aliasPins--
	}
}

func sleep(ctx context.Context, d time.Duration) error { return wait.For(ctx, d) }
