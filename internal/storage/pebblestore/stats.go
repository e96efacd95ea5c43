package pebblestore

import (
	"context"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
)

// statsEvery is the interval at which Stats are collected. A scrape cannot ask Pebble, which may wait for the disk.
const statsEvery = 5 * time.Second

// Stats describe the store's files and cache. The cache's counters start again when the database is reopened.
type Stats struct {
	DiskBytes      uint64        // of all files, also those that wait for their deletion
	CompactionDebt uint64        // the bytes that compactions still have to rewrite
	Stalled        time.Duration // how long Pebble has held writes back, in all
	CacheHits      uint64
	CacheMisses    uint64
}

// Stats returns figures that are at most statsEvery old while the disk answers. It never waits for the disk.
func (s *Store) Stats() Stats {
	var stats Stats
	if latest := s.stats.Load(); latest != nil {
		stats = *latest
	}
	stats.Stalled = s.stalls.total()
	return stats
}

func (s *Store) collectStats(ctx context.Context, d *database) {
	for err := ctx.Err(); err == nil; err = wait.For(ctx, statsEvery) {
		m := d.Metrics()
		s.stats.Store(&Stats{
			DiskBytes:      m.DiskSpaceUsage(),
			CompactionDebt: m.Compact.EstimatedDebt,
			CacheHits:      uint64(m.BlockCache.Hits),
			CacheMisses:    uint64(m.BlockCache.Misses),
		})
	}
}

// stalls adds up the times in which writes wait for a flush or a compaction.
type stalls struct {
	mu    sync.Mutex
	ended time.Duration
	since time.Time // zero: writes do not wait
}

func (s *stalls) set(stalled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.since.IsZero() {
		s.ended += time.Since(s.since)
	}
	s.since = time.Time{}
	if stalled {
		s.since = time.Now()
	}
}

func (s *stalls) total() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.since.IsZero() {
		return s.ended
	}
	return s.ended + time.Since(s.since)
}
