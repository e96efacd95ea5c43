package metadata

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	// lossMemory is how long after the latest loss of a worker all are forgotten.
	lossMemory = time.Hour
	// maxListedLosses bounds WorkerLosses.Latest.
	maxListedLosses = 10
)

// WorkerLosses records the expired leases of a worker type, for operators. It affects no decision.
type WorkerLosses struct {
	Count uint32 `cbor:"0,keyasint"`
	Since int64  `cbor:"1,keyasint"` // when the first expired, in ms since 1970
	// Missing is how many of those workers have not been replaced. It is 0 once the type has Needed workers again.
	Missing uint32       `cbor:"2,keyasint,omitempty"`
	Needed  uint32       `cbor:"3,keyasint,omitempty"`
	Latest  []LostWorker `cbor:"4,keyasint"` // oldest first; never empty
}

// LostWorker is a worker as it was when its lease expired.
type LostWorker struct {
	Name   sharding.NodeID `cbor:"0,keyasint"`
	At     int64           `cbor:"1,keyasint"` // ms since 1970
	Zone   string          `cbor:"2,keyasint,omitempty"`
	Shards uint32          `cbor:"3,keyasint,omitempty"` // that it owned or was about to get
}

// Losses returns those of a worker type, or nil if none is recent. The caller must not change the result.
func (t *Type) Losses(now int64) *WorkerLosses {
	l := t.workers.Losses
	if l == nil || now-l.Latest[len(l.Latest)-1].At > lossMemory.Milliseconds() {
		return nil
	}
	return l
}

// numStaying counts the names of the workers that are not leaving. A process and its replacement count once.
func (t *Type) numStaying() (n uint32) {
	var last sharding.NodeID
	for _, slot := range t.workerIndex.slots {
		if at := &t.cluster.slots[slot]; !at.reg.Ends && at.member.Node != last {
			n, last = n+1, at.member.Node
		}
	}
	return n
}

// NumExpected counts the workers that are not leaving, and the lost ones that have not been replaced.
func (t *Type) NumExpected() uint32 {
	n := t.numStaying()
	if l := t.Losses(t.cluster.now); l != nil {
		n += l.Missing
	}
	return n
}

// lossesWith returns the record with some workers that are about to be removed. They all count as missing so far.
func (t *Type) lossesWith(expired []sharding.Member, replaced uint32) *WorkerLosses {
	now := t.cluster.now
	old := t.Losses(now)
	if len(expired) == 0 || t.cluster.version < protocol.VersionOfSafeDefaults {
		return old
	}
	l := WorkerLosses{Since: now}
	if old != nil {
		l = *old
		l.Latest = slices.Clone(old.Latest)
	}
	l.Needed = max(t.NumExpected(), replaced) - replaced
	for _, who := range expired {
		if n, reg := t.Worker(who); reg != nil {
			l.Count, l.Missing = l.Count+1, l.Missing+1
			shards := uint32(len(t.currentIndex().bySlot[n]))
			l.Latest = append(l.Latest, LostWorker{who.Node, now, reg.Info.Zone, shards})
		}
	}
	if len(l.Latest) == 0 {
		return nil
	}
	l.Latest = slices.Clone(l.Latest[max(len(l.Latest)-maxListedLosses, 0):])
	return &l
}

// recordLosses stores the record, without the missing workers that have been replaced.
func (t *Type) recordLosses(l *WorkerLosses) {
	if l != nil && l.Missing > 0 {
		next := *l
		next.Missing = min(l.Missing, l.Needed-min(l.Needed, t.numStaying()))
		l = &next
	}
	next := *t.workers
	next.Losses = l
	t.workers = &next
}
