package replica

import (
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

var _ journal.Blockable = (*Store)(nil)

// Blocked implements journal.Blockable.
func (s *Store) Blocked(p journal.Place, e sharding.Epoch) (unapplied []journal.Row, blocked bool) {
	s.mu.Lock()
	defer s.unlock()
	if s.disk == nil || s.machine.Blocked(p) == "" {
		return nil, false
	}
	if _, opened := s.machine.End(p, e); !opened {
		s.step(replication.Opened{Place: p, Epoch: e})
	}
	records, ok := s.machine.Unapplied(p, e)
	for _, r := range records {
		unapplied = append(unapplied, r.Rows...)
	}
	return unapplied, ok
}
