package entity

import (
	"context"
	"errors"

	"github.com/droverhq/drover/internal/data/split"
	"github.com/droverhq/drover/internal/storage/journal"
)

var errNotLive = errors.New("the database has been rolled back to before the new shard was served")

// clean deletes the rows that have departed to a live child.
func (s *shard) clean(ctx context.Context, c split.Child) error {
	if s.storage == nil {
		return nil
	}
	end, err := s.rt.cfg.Pool.beginBulk(ctx, s.storage)
	if err != nil {
		return err
	}
	defer end()
	return s.storage.withLog(ctx, func(l *Loan) error {
		if err := l.confirmLive(ctx, c); err != nil {
			return err
		}
		return l.deleteRows(ctx, c.TakesRow)
	})
}

// confirmLive checks the child's marker in a database. The parent commits a record between two reads of it. A rollback
// that then loses the marker also loses that record, which ends the parent's log before it deletes anything.
func (l *Loan) confirmLive(ctx context.Context, c split.Child) error {
	store, shared := l.storage.store.(journal.Shared)
	if !shared {
		return nil
	}
	check := func() error {
		live, err := isLive(ctx, store, journal.Place{Type: l.storage.shard.rt.cfg.Type, Shard: c.ID})
		if err == nil && !live {
			return errNotLive
		}
		return err
	}
	if err := check(); err != nil {
		return err
	}
	if err := l.write(ctx, journal.Row{Key: []byte(split.MarkerKey + "-")}); err != nil { // deletes nothing
		return err
	}
	return check()
}

func (l *Loan) deleteRows(ctx context.Context, match func(journal.Row) bool) error {
	return l.scanBatches(ctx, match, func(rows []journal.Row) error {
		for i := range rows {
			rows[i].Value = nil
		}
		return l.write(ctx, rows...)
	})
}
