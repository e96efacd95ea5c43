package entity

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/data/split"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// The runtime's part in a split follows the state in the map (docs/internals/resharding.md):
//
//	copying    the owner of both shards fills the child and freezes the departing entities: fill.go, freeze.go
//	switched   their messages move to the child, whose owner commits the live marker: child.go
//	cleaning   the parent's owner deletes their rows: clean.go
//
// Any owner can take the last two steps, and may take them again.

// splits has the splits of a type on this node. Apart from layout, only the region's goroutine uses it.
type splits struct {
	layout   atomic.Pointer[split.Layout] // nil until the type has been doubled
	attempts map[sharding.ShardID]*attempt
	reports  map[sharding.ShardID]*report // by child, as are the attempts
}

// report is the work that takes a switched split to its next state, and then tells the leader until the map shows it.
type report struct {
	to     protocol.SplitState
	epoch  sharding.Epoch // of the shard that does the work
	cancel context.CancelFunc
}

// serves reports whether an entity of which the shard has rows is still its own.
func (s *shard) serves(id string) bool {
	layout := s.rt.splits.layout.Load()
	return layout == nil || layout.Serves(s.id, id)
}

// SetLayout completes the splits that have switched. No message for their children may have been delivered before.
func (r *Runtime) SetLayout(layout *split.Layout) {
	r.splits.layout.Store(layout)
	for id, a := range r.splits.attempts { // unordered: each has its own shards
		if !layout.IsAlias(id) {
			delete(r.splits.attempts, id)
			a.step(split.Decided{Switched: true})
		}
	}
}

// Split takes the state of a split whose parent or child is here. epoch is the child's.
func (r *Runtime) Split(c split.Child, epoch sharding.Epoch, state protocol.SplitState) {
	if a := r.splits.attempts[c.ID]; a != nil && (a.epoch != epoch || state == protocol.SplitNone) {
		delete(r.splits.attempts, c.ID)
		a.step(split.Decided{})
	}
	switch state {
	case protocol.SplitFilling:
		if r.splits.attempts[c.ID] == nil {
			r.beginAttempt(c, epoch)
		}
	case protocol.SplitSwitched:
		r.advance(c, protocol.SplitLive, r.find(c.ID, epoch), func(s *shard, ctx context.Context) error {
			if err := s.becomeLive(ctx); err != nil {
				return err
			}
			return r.awaitInherited(ctx, c.ID)
		})
	case protocol.SplitLive:
		r.advance(c, protocol.SplitCleaned, r.shards.get(c.Parent()), func(s *shard, ctx context.Context) error {
			if err := s.clean(ctx, c); err != nil {
				return err
			}
			return r.awaitInherited(ctx, c.ID)
		})
	default:
		r.advance(c, state, nil, nil)
	}
}

// awaitInherited keeps a child in place while it has tells that a handoff could not forward; see stop.go. A drain waits
// for the report that the child is live, and other moves for the end of the split. Both waits share one deadline.
func (r *Runtime) awaitInherited(ctx context.Context, child sharding.ShardID) error {
	s := r.shards.get(child)
	if s == nil {
		return nil
	}
	s.inheritedUntil.CompareAndSwap(0, int64(r.cfg.Now().Add(split.MaxInheritedWait)))
	for int64(r.cfg.Now()) < s.inheritedUntil.Load() && s.hasTell(true) {
		if err := sleep(ctx, gracePoll); err != nil {
			return err
		}
	}
	return nil
}

// advance has a shard do the work that leads to a state, unless it is at it already. It ends the work for any other
// state. s is nil if that shard is not here.
func (r *Runtime) advance(c split.Child, to protocol.SplitState, s *shard, work func(*shard, context.Context) error) {
	if old := r.splits.reports[c.ID]; old != nil {
		if s != nil && old.to == to && old.epoch == s.epoch {
			return
		}
		old.cancel()
		delete(r.splits.reports, c.ID)
	}
	if s == nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	if r.splits.reports == nil {
		r.splits.reports = map[sharding.ShardID]*report{}
	}
	r.splits.reports[c.ID] = &report{to, s.epoch, cancel}
	go r.runReport(ctx, s.id, protocol.SplitStep{Child: c.ID, Epoch: s.epoch, To: to}, work)
}

// runReport ends with ctx, or when the shard has left. A shard that restarts does the work again.
func (r *Runtime) runReport(
	ctx context.Context, id sharding.ShardID, step protocol.SplitStep, work func(*shard, context.Context) error,
) {
	var done *shard
	for s := r.find(id, step.Epoch); s != nil; s = r.find(id, step.Epoch) {
		if s != done {
			both, cancel := context.WithCancel(s.ctx)
			stop := context.AfterFunc(ctx, cancel)
			if err := work(s, both); err == nil {
				done = s
			} else if both.Err() == nil {
				r.warnOfSplit("a step of a split has failed, and is retried", id, err)
			}
			stop()
			cancel()
		}
		if s == done {
			r.cfg.Advance(step)
		}
		if sleep(ctx, splitTick) != nil {
			return
		}
	}
}

func (r *Runtime) warnOfSplit(what string, id sharding.ShardID, err error) {
	if ok, hidden := r.warned.Pass(what); ok {
		r.cfg.Logger.Warn(what, "type", r.cfg.Type, "shard", id, "error", err, "repeated", hidden)
	}
}

// bulkCheckEvery is the time between two checks that the split whose turn it is still commits records.
const bulkCheckEvery = 10 * time.Second

// beginBulk waits until no other split on this node scans a shard. The caller calls end once or more. Its turn also
// ends if its writes to target stall, as they do while that shard is below min_replicas. target may be nil.
func (p *Pool) beginBulk(ctx context.Context, target *shardlog.Log) (end func(), err error) {
	select {
	case p.bulk <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	turn, cancel := context.WithCancel(context.Background())
	end = sync.OnceFunc(func() { cancel(); <-p.bulk })
	if target != nil {
		go func() {
			defer end()
			for {
				before := target.HandleWrites()
				if sleep(turn, bulkCheckEvery) != nil || target.HandleWrites() == before {
					return
				}
			}
		}()
	}
	return end, nil
}

// becomeLive returns once the child's live marker is committed.
func (s *shard) becomeLive(ctx context.Context) error {
	if s.storage == nil {
		return nil
	}
	return s.storage.With(ctx, func(l *shardlog.Handle) error { return l.EnsureLive(ctx) })
}
