package shardlog

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/storage/journal"
)

// Why a shard cannot be part of a consistent backup at present.
var (
	ErrPaused    = errors.New("another backup is pausing its writes")
	ErrPauseOver = errors.New("the pause of its writes has timed out")
)

// pause holds back the appends of a shard while a backup takes its snapshots. An append counts itself before it checks
// for a pause, and a backup sets the pause before it reads the count, so one of them sees the other.
type pause struct {
	until     atomic.Pointer[<-chan struct{}] // nil or closed: there is no pause
	appending atomic.Int32
}

// enter returns once an append may begin. leave must follow.
func (p *pause) enter() {
	for {
		p.appending.Add(1)
		until := p.until.Load()
		if until == nil {
			return
		}
		p.leave()
		<-*until
		p.until.CompareAndSwap(until, nil)
	}
}

func (p *pause) leave() { p.appending.Add(-1) }

func (p *pause) begin(until <-chan struct{}) error {
	earlier := p.until.Load()
	if earlier != nil {
		select {
		case <-*earlier:
			p.until.CompareAndSwap(earlier, nil)
		default:
			if *earlier == until { // for an alias and for its parent
				return nil
			}
		}
	}
	if !p.until.CompareAndSwap(nil, &until) {
		return ErrPaused
	}
	return nil
}

// Pause holds back new records of the shard until ctx ends. It needs a deadline, so that writes resume whatever
// happens to the backup.
func (h *Handle) Pause(ctx context.Context) error {
	if _, bounded := ctx.Deadline(); !bounded {
		panic("shardlog: a pause needs a deadline")
	}
	return h.log.pause.begin(ctx.Done())
}

// Flush returns the last position of a paused shard, once a snapshot of the store would have all records up to it.
// For a shard below min_replicas, it returns the changes to apply to the snapshot instead.
func (h *Handle) Flush(ctx context.Context) (at journal.Position, unapplied []journal.Row, _ error) {
	for h.log.pause.appending.Load() > 0 {
		if err := wait.For(ctx, time.Millisecond); err != nil {
			return 0, nil, err
		}
	}
	unapplied, below := h.belowMinReplicas()
	switch {
	case below:
		return 0, unapplied, nil
	case h.journal == nil:
		return 0, nil, errors.New("its replicas have changed")
	}
	at = max(h.log.Latest(), h.journal.Durable())
	err := h.log.Wait(ctx, h.log.Latest())
	if lagging, ok := h.journal.(journal.Lagging); ok && err == nil && lagging.Applied() < at {
		_, err = lagging.AppliedRows(ctx, at, "", nil, 1)
	}
	return at, nil, err
}

// belowMinReplicas reports whether the shard has too few replicas to commit, and then returns what a snapshot may
// lack.
func (h *Handle) belowMinReplicas() (unapplied []journal.Row, below bool) {
	if store, ok := h.log.store.(journal.Blockable); ok {
		return store.Blocked(h.log.place, h.Epoch())
	}
	return nil, false
}

// Unchanged returns nil if nobody can have written to the shard since Pause, which was given ctx: the pause lasts, and
// so does this node's lease.
func (h *Handle) Unchanged(ctx context.Context) error {
	mayServe, owns := h.log.owner.AwaitLease(ctx)
	switch {
	case h.log.owner.Leaving() || !owns:
		return ErrNotHere
	case !mayServe || ctx.Err() != nil:
		return ErrPauseOver
	}
	return nil
}
