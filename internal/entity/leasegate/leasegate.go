// Package leasegate lets all goroutines of a node check its short lease without a lock.
package leasegate

import (
	"sync/atomic"

	"github.com/droverhq/drover/internal/placement/lease"
	"github.com/droverhq/drover/sharding"
)

// Deadline publishes a lease.Holder's deadline to all goroutines that check it, and records their demand. A nil
// Deadline covers everything.
type Deadline struct {
	until   atomic.Int64
	checked atomic.Bool
	blocked atomic.Bool // a check has failed, and its caller has not been resumed
	demand  func()
}

// New returns a Deadline of lease.Never. demand is called when a check fails, and must not block.
func New(demand func()) *Deadline {
	d := &Deadline{demand: demand}
	d.until.Store(int64(lease.Never))
	return d
}

// Covers reports whether the short lease holds. The caller reads the clock before, and the shard's long lease after it
// (O5): otherwise a promise that follows a fence could be combined with a long lease from before it.
func (d *Deadline) Covers(now sharding.Instant) bool {
	if d == nil {
		return true
	}
	if !d.checked.Load() {
		d.checked.Store(true)
	}
	if int64(now) < d.until.Load() {
		return true
	}
	if !d.blocked.Swap(true) {
		d.demand()
	}
	return int64(now) < d.until.Load() // Set may have missed the flag
}

// Needed reports whether there was a check since the last call, or a caller still waits.
func (d *Deadline) Needed() bool { return d.checked.Swap(false) || d.blocked.Load() }

// Set publishes a deadline, and reports whether those whose checks have failed must be resumed.
func (d *Deadline) Set(now, until sharding.Instant) (resume bool) {
	d.until.Store(int64(until))
	return now < until && d.blocked.Swap(false)
}
