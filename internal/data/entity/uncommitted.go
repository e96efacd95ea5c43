package entity

import (
	"slices"

	"github.com/droverhq/drover/internal/data/admission"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// uncommitted is a record that holds a place of the store's limit until it is committed.
type uncommitted struct {
	at       journal.Position
	appended sharding.Instant
	place    admission.Place
}

// unitBytes is the size for which a record takes one more unit of the limit.
const unitBytes = 512

// takePlace returns the entry of a record that was just appended. It is zero if the state is only in memory.
func (f *shardStorage) takePlace(at journal.Position, rows []journal.Row) uncommitted {
	rt := f.shard.rt
	if rt.flow.Store == nil {
		return uncommitted{}
	}
	size := 0
	for i := range rows {
		size += len(rows[i].Value)
	}
	return uncommitted{at: at, appended: rt.cfg.Now(), place: rt.cfg.Pool.takeStore(rt, 1+size/unitBytes)}
}

// releaseCommitted releases the places of the records up to a position; f.mu is held. The oldest is the sample for
// Config.Commits, so that costs one sample per fsync or transaction.
func (f *shardStorage) releaseCommitted(upTo journal.Position) {
	n := 0
	for n < len(f.uncommitted) && f.uncommitted[n].at <= upTo {
		n++
	}
	if n == 0 {
		return
	}
	cfg := &f.shard.rt.cfg
	now := cfg.Now()
	if cfg.Commits != nil {
		cfg.Commits.Observe(now.Sub(f.uncommitted[0].appended))
	}
	cfg.Pool.releaseStore(f.shard.rt, f.uncommitted[:n], now)
	if f.uncommitted = slices.Delete(f.uncommitted, 0, n); len(f.uncommitted) == 0 && cap(f.uncommitted) > batch {
		f.uncommitted = nil
	}
}

// releaseLost releases the places of all records of a log that has failed or is closed; f.mu is held.
func (f *shardStorage) releaseLost() {
	if len(f.uncommitted) > 0 {
		f.shard.rt.cfg.Pool.releaseStore(f.shard.rt, f.uncommitted, 0)
	}
	f.uncommitted = nil
}
