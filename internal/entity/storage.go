package entity

import (
	"context"
	"maps"
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/entity/splitter"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// This file connects a shard to its shardlog.Log. Its exported methods are shardlog.Owner and durablehost.Status.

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
		Held: c.Held,
	}
	if c.Store != nil {
		cfg.Capacity = r.group
	}
	return cfg
}

func (s *shard) Ended() bool { return s.killed.Load() }
func (s *shard) Failed()     { go s.rt.restart(s) }

func (s *shard) Reply(to sharding.Member, r protocol.Reply) { s.rt.cfg.Reply(s.id, s.epoch, to, r) }

// Leaving says that the shard is about to leave this node, or has left it.
func (s *shard) Leaving() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stopping || s.killed.Load()
}

// Opened notes a shard whose log was opened, unless an entity has it: that one notes it when it leaves.
func (s *shard) Opened() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.cells) == 0 {
		s.emptied()
	}
}

func (s *shard) Congested(woken int) bool {
	g := s.rt.group
	return woken > 0 && g.Background() >= wakeAhead || g.Wait(admission.Background, 0) > maxWakeWait
}

func (s *shard) AwaitLease(ctx context.Context) (mayServe, owns bool) {
	mayServe = s.awaitLease(ctx)
	return mayServe, int64(s.rt.cfg.Now()) < s.until()
}

func (s *shard) Appended(rows []journal.Row) {
	if a := s.attempt.Load(); a != nil && a.parent == s {
		a.attempt.Appended(rows)
	}
}

func (s *shard) Unsealed() {
	if s.rt.cfg.Habits.Remember && s.rt.cfg.Store != nil {
		s.rt.fresh.add(s.id)
	}
}

func (s *shard) PassivateAll(ctx context.Context) error {
	s.mu.Lock()
	cells := maps.Clone(s.cells)
	s.mu.Unlock()
	for len(cells) > 0 {
		for _, c := range s.cellsWhere((*cell).isIdle) {
			c.passivate()
		}
		if err := wait.For(ctx, time.Millisecond); err != nil {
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
	if s == nil || s.storage == nil || !s.awaitLease(ctx) || s.Leaving() {
		return nil, ErrNotHere
	}
	if from != id {
		request.OnClose = s.pinAlias(id)
	}
	if from == id || request.OnClose != nil {
		return s.storage.Acquire(ctx, request)
	}
	if err := wait.For(ctx, splitter.Tick/10); err != nil {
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
