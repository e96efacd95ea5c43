package entity

// restart replaces a shard whose log has ended, so that its entities continue from what is committed. That includes a
// fenced log: a late Open by an earlier start fences it under its own epoch, and if there is a newer owner, the store
// refuses to open it again.
//
// This is the only change of a shard that the region does not order. Runtime.changing makes it atomic with respect to
// those that it does, so the replacement has the epoch, the lease and the stop order that the region gave last.
func (r *Runtime) restart(old *shard) {
	// Before the new generation appends anything, an attempt at a split has been aborted or has requested the switch.
	var a *departure
	for r.changing.Lock(); old.attempt.Load() != a; r.changing.Lock() {
		a = old.attempt.Load()
		if r.changing.Unlock(); a != nil {
			a.attempt.Fail("a shard has restarted after an error of its store")
		}
	}
	if r.shards.get(old.id) != old || old.killed.Swap(true) {
		r.changing.Unlock()
		return
	}
	old.mu.Lock()
	stopping := old.stopping
	old.mu.Unlock()
	s := r.newShard(old.id, old.epoch)
	s.lease.Store(old.lease.Load())
	s.since.Store(old.since.Load())
	s.stopping = stopping
	s.attempt.Store(a)
	r.install(s)
	r.changing.Unlock()

	old.kill()
	if stopping {
		r.Stop(s.id, s.epoch)
	}
}
