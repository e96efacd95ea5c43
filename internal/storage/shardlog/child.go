package shardlog

import (
	"context"
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/split"
)

// A child commits its live marker before its entities read anything, and the parent deletes no row before that. The
// replicas of an embedded child were in sync at the switch, so any later owner has all rows. A database, however, may
// have been rolled back to before the end of the copy. So an owner that has not copied the rows itself, and finds no
// live marker in a database, copies the rows again. The parent has not changed them since the split's write pause.

// errAlias is an ErrSealed, so the shard is left alone until ServeChild.
var errAlias = fmt.Errorf("the split of its parent has not finished: %w", ErrSealed)

// MarkCopied records that this generation of a child has committed all rows of its split.
func (l *Log) MarkCopied() { l.copied.Store(true) }

// EnsureLive returns nil once the shard may be served as far as splits are concerned.
func (h *Handle) EnsureLive(ctx context.Context) error { return h.log.ensureLive(ctx, h.journal) }

// ensureLive commits the live marker of a child, unless it has one.
func (l *Log) ensureLive(ctx context.Context, log journal.Log) error {
	layout := l.cfg.Layout()
	if l.isLive.Load() || layout == nil || uint32(l.place.Shard) < layout.Initial() {
		return nil
	}
	if layout.IsAlias(l.place.Shard) {
		return errAlias
	}
	l.marking.Lock()
	defer l.marking.Unlock()
	if l.isLive.Load() {
		return nil
	}
	own, err := log.Rows(ctx, l.Latest(), "", []byte(split.MarkerKey), 1)
	shared, isShared := l.store.(journal.Shared)
	if errors.Is(err, journal.ErrDamaged) && !isShared {
		err = nil // the entities' rows may be intact, and a marker can be written twice
	}
	if marker := split.FindMarker(own...); err == nil && !marker.Live {
		h := &Handle{log: l, journal: log}
		if isShared && !l.copied.Load() {
			err = h.recopy(ctx, shared, layout, marker != split.Marker{})
		}
		if err == nil {
			err = h.Write(ctx, split.Marker{Live: true, Initial: layout.Initial()}.Row())
		}
	}
	if err == nil {
		err = l.Wait(ctx, l.Latest()) // a marker that an earlier call has appended
	}
	l.isLive.Store(err == nil)
	return err
}

// recopy copies the child's rows from its nearest ancestor that is live.
func (h *Handle) recopy(ctx context.Context, store journal.Shared, shards *layout.Layout, marked bool) error {
	place, initial := h.log.place, shards.Initial()
	if !marked {
		// An attempt writes the marker first. Without one, any rows were written as this shard's own.
		if err := h.Empty(ctx); errors.Is(err, ErrNotEmpty) {
			return nil
		} else if err != nil {
			return err
		}
	}
	child := shards.Child(place.Shard)
	from := journal.Place{Type: place.Type, Shard: child.Parent()}
	for uint32(from.Shard) >= initial {
		live, err := isLive(ctx, store, from)
		if err != nil {
			return err
		}
		if live {
			break
		}
		from.Shard = layout.ParentOf(initial, from.Shard)
	}
	if err := h.Wipe(ctx, split.Marker{Initial: initial}); err != nil {
		return err
	}
	return h.copyFrom(ctx, store, from, child)
}

func isLive(ctx context.Context, store journal.Shared, p journal.Place) (bool, error) {
	value, err := store.OwnRow(ctx, p, []byte(split.MarkerKey))
	return split.FindMarker(journal.Row{Key: []byte(split.MarkerKey), Value: value}).Live, err
}

func (h *Handle) copyFrom(ctx context.Context, store journal.Shared, from journal.Place, child layout.Child) error {
	view, err := store.NewSnapshot(ctx)
	if err != nil {
		return err
	}
	defer view.Close()
	if err := view.Pin(ctx); err != nil {
		return err
	}
	scan := func(each func(journal.Row) error) error { return view.Scan(ctx, from, 0, each) }
	return inBatches(scan, split.NeededBy(child), func(rows []journal.Row) error { return h.Write(ctx, rows...) })
}

// Wipe commits a marker, and deletes all other rows.
func (h *Handle) Wipe(ctx context.Context, marker split.Marker) error {
	if store, ok := h.log.store.(journal.Shared); ok {
		if err := store.AllowSplits(ctx); err != nil {
			return err
		}
	}
	if err := h.Write(ctx, marker.Row()); err != nil {
		return err
	}
	return h.DeleteRows(ctx, func(r journal.Row) bool { return !split.IsMarker(r) })
}

// ServeChild wakes the entities of a child that has just switched, as if it had just started on this node.
func (l *Log) ServeChild() {
	for !l.owner.Leaving() {
		err := l.With(l.ctx, func(h *Handle) error { h.serve(); return nil })
		if err == nil || wait.For(l.ctx, retryDelay) != nil {
			return
		}
	}
}

var errNotLive = errors.New("the database has been rolled back to before the new shard was served")

// ConfirmLive checks the child's marker in a database. The parent commits a record between two reads of it. A rollback
// that then loses the marker also loses that record, which ends the parent's log before it deletes anything.
func (h *Handle) ConfirmLive(ctx context.Context, c layout.Child) error {
	store, shared := h.log.store.(journal.Shared)
	if !shared {
		return nil
	}
	check := func() error {
		live, err := isLive(ctx, store, journal.Place{Type: h.log.cfg.Type, Shard: c.ID})
		if err == nil && !live {
			return errNotLive
		}
		return err
	}
	if err := check(); err != nil {
		return err
	}
	if err := h.Write(ctx, journal.Row{Key: []byte(split.MarkerKey + "-")}); err != nil { // deletes nothing
		return err
	}
	return check()
}
