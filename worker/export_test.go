package worker

import "github.com/droverhq/drover/sharding"

// SetClock replaces the clock of leases, before Run.
func (w *Worker) SetClock(now func() sharding.Instant) { w.now = now }
