package entity

import (
	"context"

	"github.com/droverhq/drover/internal/data/split"
	"github.com/droverhq/drover/internal/storage/shardlog"
)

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
	return s.storage.With(ctx, func(l *shardlog.Handle) error {
		if err := l.ConfirmLive(ctx, c); err != nil {
			return err
		}
		return l.DeleteRows(ctx, c.TakesRow)
	})
}
