package pebblestore

import (
	"context"
	"time"

	"github.com/droverhq/drover/internal/storage/journal"
)

// tendEvery is the interval of a database's periodic work.
const tendEvery = time.Second

// tend watches the free space. After writes, it has the writer commit an empty batch, whose marker covers the last of
// them (see wal.go). A batch also starts the repairs that are due.
func (s *Store) tend(ctx context.Context, d *database) {
	ticker := time.NewTicker(tendEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		s.look()
		if len(s.Quarantined())+len(s.Diverged()) > 0 {
			s.refreshQuarantined()
		}
		if d.unmarked.Load() || d.blocked.Load() || s.resumesRepairs(d) || s.repairs.isDue(time.Now()) {
			_ = s.queue.Do(ctx, nil, journal.Sync) // repeated at the next tick
		}
	}
}
