package entity

import (
	"slices"

	"github.com/droverhq/drover/internal/data/workerpool"
	"github.com/droverhq/drover/internal/storage/journal"
)

// unitBytes is the size for which a record takes one more unit of the limit.
const unitBytes = 512

// takePlace returns the entry of a record that was just appended. It is zero if the state is only in memory.
func (f *shardStorage) takePlace(at journal.Position, rows []journal.Row) uncommitted {
	rt := f.shard.rt
	if rt.cfg.Store == nil {
		return uncommitted{}
	}
	size := 0
	for i := range rows {
		size += len(rows[i].Value)
	}
	return uncommitted{Position: at, Appended: rt.cfg.Now(), Place: rt.group.TakeStore(1 + size/unitBytes)}
}

// releaseCommitted releases the places of the records up to a position; f.mu is held. The oldest is the sample for
// Config.Commits, so that costs one sample per fsync or transaction.
func (f *shardStorage) releaseCommitted(upTo journal.Position) {
	n := 0
	for n < len(f.uncommitted) && f.uncommitted[n].Position <= upTo {
		n++
	}
	if n == 0 {
		return
	}
	cfg := &f.shard.rt.cfg
	now := cfg.Now()
	if cfg.Commits != nil {
		cfg.Commits.Observe(now.Sub(f.uncommitted[0].Appended))
	}
	f.shard.rt.group.ReleaseStore(f.uncommitted[:n], now)
	if f.uncommitted = slices.Delete(f.uncommitted, 0, n); len(f.uncommitted) == 0 && cap(f.uncommitted) > batch {
		f.uncommitted = nil
	}
}

// releaseLost releases the places of all records of a log that has failed or is closed; f.mu is held.
func (f *shardStorage) releaseLost() {
	if len(f.uncommitted) > 0 {
		f.shard.rt.group.ReleaseStore(f.uncommitted, 0)
	}
	f.uncommitted = nil
}

type uncommitted = workerpool.Write
