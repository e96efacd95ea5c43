package replica

import (
	"context"

	"github.com/droverhq/drover/internal/storage/journal"
)

var _ journal.Applying = (*Store)(nil)

// List implements journal.Store. It reads the rows on this node's disk.
func (s *Store) List(ctx context.Context, q journal.Listing) ([]journal.Listed, error) {
	s.mu.Lock()
	away := s.disk == nil
	s.mu.Unlock()
	if away {
		return nil, errReopening
	}
	found, err := s.cfg.Disk.List(ctx, q)
	if q.First == q.Last {
		err = s.readError(journal.Place{Type: q.Type, Shard: q.First}, err)
	}
	return found, err
}

// Behind implements journal.Applying.
func (s *Store) Behind(p journal.Place) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.disk == nil || s.machine.Behind(p)
}
