package entity

import (
	"context"
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/data/split"
	"github.com/droverhq/drover/internal/storage/journal"
)

// A child commits its live marker before its entities read anything, and the parent deletes no row before that. The
// replicas of an embedded child were in sync at the switch, so any later owner has all rows. A database, however, may
// have been rolled back to before the end of the copy. So an owner that has not filled the child itself, and finds no
// live marker in a database, copies the rows again. The parent has not changed them since the freeze.

// errAlias is an ErrSealed, so whoever meets it leaves the shard alone until the switch wakes it.
var errAlias = fmt.Errorf("the split of its parent has not finished: %w", ErrSealed)

// live returns nil once the shard may be served as far as splits are concerned.
func (f *shardStorage) live(ctx context.Context, log journal.Log) error {
	layout := f.shard.rt.splits.layout.Load()
	if f.isLive.Load() || layout == nil || uint32(f.shard.id) < layout.Initial() {
		return nil
	}
	if layout.IsAlias(f.shard.id) {
		return errAlias
	}
	f.marking.Lock()
	defer f.marking.Unlock()
	if f.isLive.Load() {
		return nil
	}
	own, err := log.Rows(ctx, f.latest(), "", []byte(split.MarkerKey), 1)
	shared, isShared := f.store.(journal.Shared)
	if errors.Is(err, journal.ErrDamaged) && !isShared {
		err = nil // the entities' rows may be intact, and a marker can be written twice
	}
	if marker := split.FindMarker(own...); err == nil && !marker.Live {
		l := &Loan{storage: f, log: log}
		if isShared && !f.filled.Load() {
			err = l.refill(ctx, shared, layout, marker != split.Marker{})
		}
		if err == nil {
			err = l.write(ctx, split.Marker{Live: true, Initial: layout.Initial()}.Row())
		}
	}
	if err == nil {
		err = f.wait(ctx, f.latest()) // a marker that an earlier call has appended
	}
	f.isLive.Store(err == nil)
	return err
}

// refill copies the child's rows from its nearest ancestor that is live.
func (l *Loan) refill(ctx context.Context, store journal.Shared, layout *split.Layout, marked bool) error {
	s, initial := l.storage.shard, layout.Initial()
	if !marked {
		// An attempt writes the marker first. Without one, any rows were written as this shard's own.
		if err := l.Empty(ctx); errors.Is(err, ErrNotEmpty) {
			return nil
		} else if err != nil {
			return err
		}
	}
	child := layout.Child(s.id)
	from := journal.Place{Type: s.rt.cfg.Type, Shard: child.Parent()}
	for uint32(from.Shard) >= initial {
		live, err := isLive(ctx, store, from)
		if err != nil {
			return err
		}
		if live {
			break
		}
		from.Shard = split.ParentOf(initial, from.Shard)
	}
	if err := l.wipe(ctx, split.Marker{Initial: initial}); err != nil {
		return err
	}
	return l.copyFrom(ctx, store, from, child)
}

func isLive(ctx context.Context, store journal.Shared, p journal.Place) (bool, error) {
	value, err := store.OwnRow(ctx, p, []byte(split.MarkerKey))
	return split.FindMarker(journal.Row{Key: []byte(split.MarkerKey), Value: value}).Live, err
}

func (l *Loan) copyFrom(ctx context.Context, store journal.Shared, from journal.Place, child split.Child) error {
	view, err := store.NewSnapshot(ctx)
	if err != nil {
		return err
	}
	defer view.Close()
	if err := view.Pin(ctx); err != nil {
		return err
	}
	b := batcher{each: func(rows []journal.Row) error { return l.write(ctx, rows...) }}
	err = view.Scan(ctx, from, 0, func(r journal.Row) error {
		if !child.TakesRow(r) {
			return nil
		}
		return b.add(r)
	})
	if err != nil {
		return err
	}
	return b.flush()
}

// wipe commits a marker, and deletes all other rows.
func (l *Loan) wipe(ctx context.Context, marker split.Marker) error {
	if store, ok := l.storage.store.(journal.Shared); ok {
		if err := store.AllowSplits(ctx); err != nil {
			return err
		}
	}
	if err := l.write(ctx, marker.Row()); err != nil {
		return err
	}
	return l.deleteRows(ctx, func(r journal.Row) bool { return !split.IsMarker(r) })
}

// becomeLive returns once the child's live marker is committed.
func (s *shard) becomeLive(ctx context.Context) error {
	if s.storage == nil {
		return nil
	}
	return s.storage.withLog(ctx, func(l *Loan) error { return s.storage.live(ctx, l.log) })
}

// serveChild wakes the entities of a child that has just switched, as if it had just come to this node.
func (f *shardStorage) serveChild() {
	for s := f.shard; !s.leaves(); {
		if f.withLog(s.ctx, func(l *Loan) error { l.serve(); return nil }) == nil || sleep(s.ctx, lookAgain) != nil {
			return
		}
	}
}
