package entity

import (
	"context"
	"sync/atomic"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/entity/splitter"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

// The runtime's part in a split follows the state in the map (docs/internals/resharding.md):
//
//	copying    the owner of both shards fills the child and freezes the departing entities: splitter, freeze.go
//	switched   their messages move to the child, whose owner commits the live marker: shardlog
//	cleaning   the parent's owner deletes their rows: splitter.Clean
//
// Any owner can take the last two steps, and may take them again.

// splits has the splits of a type on this node. Apart from layout, only the region's goroutine uses it.
type splits struct {
	layout   atomic.Pointer[layout.Layout]   // nil until the type has been doubled
	attempts map[sharding.ShardID]*departure // by child
	reports  splitter.Reporter
}

// Serves reports whether an entity of which the shard has rows is still its own.
func (s *shard) Serves(id string) bool {
	layout := s.rt.splits.layout.Load()
	return layout == nil || layout.Serves(s.id, id)
}

// SetLayout completes the splits that have switched. No message for their children may have been delivered before.
func (r *Runtime) SetLayout(layout *layout.Layout) {
	r.splits.layout.Store(layout)
	for id, a := range r.splits.attempts { // unordered: each has its own shards
		if !layout.IsAlias(id) {
			delete(r.splits.attempts, id)
			if onSplit := r.cfg.Habits.OnSplit; onSplit != nil {
				parent := protocol.ShardEpoch{Shard: a.parent.id, Epoch: a.parent.epoch}
				onSplit(parent, protocol.ShardEpoch{Shard: id, Epoch: a.epoch})
			}
			a.attempt.Decide(true)
		}
	}
}

// Split takes the state of a split whose parent or child is here. epoch is the child's.
func (r *Runtime) Split(c layout.Child, epoch sharding.Epoch, state protocol.SplitState) {
	if a := r.splits.attempts[c.ID]; a != nil && (a.epoch != epoch || state == protocol.SplitNone) {
		delete(r.splits.attempts, c.ID)
		a.attempt.Decide(false)
	}
	switch state {
	case protocol.SplitFilling:
		if r.splits.attempts[c.ID] == nil {
			r.beginAttempt(c, epoch)
		}
	case protocol.SplitSwitched:
		r.advance(c, protocol.SplitLive, r.find(c.ID, epoch), func(s *shard, ctx context.Context) error {
			if err := splitter.MarkLive(ctx, s.storage); err != nil {
				return err
			}
			return r.awaitInherited(ctx, c.ID)
		})
	case protocol.SplitLive:
		r.advance(c, protocol.SplitCleaned, r.shards.get(c.Parent()), func(s *shard, ctx context.Context) error {
			if err := splitter.Clean(ctx, s.storage, c, r.cfg.Pool.scans); err != nil {
				return err
			}
			return r.awaitInherited(ctx, c.ID)
		})
	default:
		r.splits.reports.Cancel(c.ID)
	}
}

// awaitInherited keeps a child in place while it has tells that a handoff could not forward; see stop.go. A drain waits
// for the report that the child is live, and other moves for the end of the split. Both waits share one deadline.
func (r *Runtime) awaitInherited(ctx context.Context, child sharding.ShardID) error {
	s := r.shards.get(child)
	if s == nil {
		return nil
	}
	s.inheritedUntil.CompareAndSwap(0, int64(r.cfg.Now().Add(layout.MaxInheritedWait)))
	for int64(r.cfg.Now()) < s.inheritedUntil.Load() && s.hasTell(true) {
		if err := wait.For(ctx, gracePoll); err != nil {
			return err
		}
	}
	return nil
}

func (r *Runtime) beginAttempt(c layout.Child, epoch sharding.Epoch) {
	r.changing.Lock()
	defer r.changing.Unlock()
	parent, child := r.shards.get(c.Parent()), r.find(c.ID, epoch)
	if parent == nil || child == nil {
		return
	}
	a := &departure{rt: r, child: c, epoch: epoch, parent: parent}
	a.attempt = splitter.NewAttempt(parent.ctx, splitter.Config{
		Split:  split.Config{Child: c, Epoch: epoch, Initial: r.splits.layout.Load().Initial()},
		Parent: parent.storage, Child: child.storage,
		Entities: a, Scans: r.cfg.Pool.scans, Now: r.cfg.Now, Advance: r.cfg.Advance,
		Warn: parent.warn, Logger: r.cfg.Logger.With("type", r.cfg.Type, "shard", parent.id),
	})
	if r.splits.attempts == nil {
		r.splits.attempts = map[sharding.ShardID]*departure{}
	}
	r.splits.attempts[c.ID] = a
	parent.attempt.Store(a)
	child.attempt.Store(a)
	go a.attempt.Run()
}

// advance has a shard do the work that leads to a state, and ends the work for any other state. s is nil if that shard
// is not here.
func (r *Runtime) advance(c layout.Child, to protocol.SplitState, s *shard, work func(*shard, context.Context) error) {
	if s == nil {
		r.splits.reports.Cancel(c.ID)
		return
	}
	id, epoch := s.id, s.epoch
	r.splits.reports.Start(splitter.Task{
		Step: protocol.SplitStep{Child: c.ID, Epoch: epoch, To: to}, Advance: r.cfg.Advance,
		Find: func() (context.Context, func(context.Context) error) {
			s := r.find(id, epoch)
			if s == nil {
				return nil, nil
			}
			return s.ctx, func(ctx context.Context) error { return work(s, ctx) }
		},
		Failed: func(err error) { s.warn("a step of a split has failed, and is retried", "error", err) },
	})
}

// warn logs a rate-limited warning.
func (s *shard) warn(text string, attrs ...any) {
	ok, hidden := s.rt.warned.Pass(text)
	if ok {
		s.rt.cfg.Logger.With("type", s.rt.cfg.Type, "shard", s.id).Warn(text, append(attrs, "repeated", hidden)...)
	}
}
