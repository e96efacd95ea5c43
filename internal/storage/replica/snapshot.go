package replica

import (
	"context"

	"github.com/droverhq/drover/internal/storage/journal"
)

// NewSnapshot implements journal.Snapshotter.
func (s *Store) NewSnapshot(ctx context.Context) (journal.Snapshot, error) {
	disk, err := s.cfg.Disk.NewSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	return snapshot{disk, s}, nil
}

// snapshot reports the corruption that it finds.
type snapshot struct {
	journal.Snapshot
	store *Store
}

func (s snapshot) Scan(ctx context.Context, p journal.Place, at journal.Position, each func(journal.Row) error) error {
	return s.store.noteDamage(p, s.Snapshot.Scan(ctx, p, at, each))
}
