package entity

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/storage/journal"
)

// Why a shard cannot be part of a consistent backup at present.
var (
	ErrPaused    = errors.New("another backup is pausing its writes")
	ErrPauseOver = errors.New("the pause of its writes has timed out")
)

// pause holds back the appends of a shard while a backup takes its snapshots. An append counts itself before it looks
// for a pause, and a backup sets the pause before it looks at the count, so one of them sees the other.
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
func (l *Loan) Pause(ctx context.Context) error {
	if _, bounded := ctx.Deadline(); !bounded {
		panic("entity: a pause needs a deadline")
	}
	return l.storage.pause.begin(ctx.Done())
}

// Flush returns the last position of a paused shard, once a snapshot of the store would have all records up to it.
// For a shard that cannot commit, it returns the changes to apply to the snapshot instead.
func (l *Loan) Flush(ctx context.Context) (at journal.Position, unapplied []journal.Row, _ error) {
	for l.storage.pause.appending.Load() > 0 {
		select {
		case <-ctx.Done():
			return 0, nil, ctx.Err()
		case <-time.After(time.Millisecond):
		}
	}
	unapplied, blocked := l.blocked()
	switch {
	case blocked:
		return 0, unapplied, nil
	case l.log == nil:
		return 0, nil, errors.New("its replicas have changed")
	}
	at = max(l.storage.latest(), l.log.Durable())
	err := l.storage.wait(ctx, l.storage.latest())
	if lagging, ok := l.log.(journal.Lagging); ok && err == nil && lagging.Applied() < at {
		_, err = lagging.AppliedRows(ctx, at, "", nil, 1)
	}
	return at, nil, err
}

func (l *Loan) blocked() (unapplied []journal.Row, blocked bool) {
	if store, ok := l.storage.store.(journal.Blockable); ok {
		return store.Blocked(l.storage.shard.place(), l.Epoch())
	}
	return nil, false
}

// Unchanged returns nil if nobody can have written to the shard since Pause, which was given ctx: the pause lasts, and
// so does this node's lease.
func (l *Loan) Unchanged(ctx context.Context) error {
	s := l.storage.shard
	switch covered := s.awaitCover(ctx); {
	case s.leaves() || int64(s.rt.cfg.Now()) >= s.until():
		return ErrNotHere
	case !covered || ctx.Err() != nil:
		return ErrPauseOver
	}
	return nil
}

// Store returns the store that has the shard.
func (l *Loan) Store() journal.Store { return l.storage.store }
