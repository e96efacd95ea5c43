package shardlog

import (
	"slices"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// Capacity limits the uncommitted records of a store. Taking it never blocks: its owner delays new turns instead.
type Capacity interface {
	TakeStore(units int) admission.Place // a permit of the limit, unrelated to journal.Place
	// ReleaseStore releases records that were committed at a time, or were lost if that is 0.
	ReleaseStore(writes []Write, committed sharding.Instant)
}

// Write is an uncommitted record. It is an alias, so that a Capacity need not import this package.
type Write = struct {
	Position journal.Position
	Appended sharding.Instant
	Place    admission.Place
}

const (
	// unitBytes is the size for which a record takes one more unit of capacity.
	unitBytes = 512
	// maxSpare bounds the slots for writes that an idle log keeps allocated.
	maxSpare = 64
)

// takeCapacity returns the entry of a record that was just appended. It is zero if there is no limit.
func (l *Log) takeCapacity(at journal.Position, rows []journal.Row) Write {
	if l.cfg.Capacity == nil {
		return Write{}
	}
	size := 0
	for i := range rows {
		size += len(rows[i].Value)
	}
	return Write{Position: at, Appended: l.cfg.Now(), Place: l.cfg.Capacity.TakeStore(1 + size/unitBytes)}
}

// releaseCommitted releases the capacity of the records up to a position; l.mu is held. The oldest is the sample for
// Config.Commits, so that costs one sample per fsync or transaction.
func (l *Log) releaseCommitted(upTo journal.Position) {
	n := 0
	for n < len(l.uncommitted) && l.uncommitted[n].Position <= upTo {
		n++
	}
	if n == 0 {
		return
	}
	now := l.cfg.Now()
	if l.cfg.Commits != nil {
		l.cfg.Commits.Observe(now.Sub(l.uncommitted[0].Appended))
	}
	l.cfg.Capacity.ReleaseStore(l.uncommitted[:n], now)
	l.uncommitted = slices.Delete(l.uncommitted, 0, n)
	if len(l.uncommitted) == 0 && cap(l.uncommitted) > maxSpare {
		l.uncommitted = nil
	}
}

// releaseLost releases the capacity of all records of a log that has failed or is closed; l.mu is held.
func (l *Log) releaseLost() {
	if len(l.uncommitted) > 0 {
		l.cfg.Capacity.ReleaseStore(l.uncommitted, 0)
	}
	l.uncommitted = nil
}
