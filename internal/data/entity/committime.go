package entity

import "github.com/droverhq/drover/internal/storage/journal"

// timeCommit measures how long a record that was just appended takes to commit. A shard times one record at a time,
// so the cost is per fsync or transaction, not per write.
func (f *shardStorage) timeCommit(at journal.Position) {
	cfg := &f.shard.rt.cfg
	if cfg.Commits == nil || cfg.Store == nil || f.timing.Load() || f.timing.Swap(true) {
		return
	}
	began := cfg.Now()
	f.afterCommit(at, func(lost error) {
		if lost == nil {
			cfg.Commits.Observe(cfg.Now().Sub(began))
		}
		f.timing.Store(false)
	})
}
