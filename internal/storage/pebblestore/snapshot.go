package pebblestore

import (
	"cmp"
	"context"

	"github.com/cockroachdb/pebble/v2"

	"github.com/droverhq/drover/internal/storage/journal"
)

// pinned implements journal.Snapshot.
type pinned struct {
	store *Store
	db    *database // nil before Pin
	done  func()
	view  *pebble.Snapshot
	lost  *spans // the view lacks these keys, even after the database has got them back
}

// NewSnapshot implements journal.Snapshotter.
func (s *Store) NewSnapshot(context.Context) (journal.Snapshot, error) {
	return &pinned{store: s}, nil
}

func (s *pinned) Pin(context.Context) (err error) {
	if s.db, s.done, err = s.store.hold(); err != nil {
		return err
	}
	s.lost = s.db.lost.Load()
	s.view = s.db.NewSnapshot()
	return nil
}

func (s *pinned) Scan(ctx context.Context, p journal.Place, _ journal.Position, each func(journal.Row) error) error {
	if s.store.db.Load() != s.db {
		return errShut
	}
	at, known := s.db.find(p)
	if !known {
		return nil
	}
	what, keys := "a part of "+p.String(), prefixSpan(at.key(keyRow))
	if s.lost.overlaps(keys) {
		return unread(what, errLostRange)
	}
	it, err := s.view.NewIter(&pebble.IterOptions{LowerBound: keys.Start, UpperBound: keys.End})
	if err != nil {
		return unread(what, err)
	}
	return at.eachRow(what, it, func(r journal.Row) error { return cmp.Or(each(r), ctx.Err()) })
}

func (s *pinned) Close() {
	if s.db != nil {
		_ = s.view.Close() // it never fails
		s.done()
	}
}
