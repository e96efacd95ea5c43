package faultsim

import (
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/worker/holder"
	"github.com/droverhq/drover/sharding"
)

// Deadly shards and shared outages are among the faults of workers, where they test safety. How little they may harm
// (I43, I44) is only defined without other faults. So half of the runs end with one of them alone, once all shards are
// held again.

const (
	// mostDeaths is more than the five of a large fleet, because few workers cannot keep all suspects apart.
	mostDeaths = 12
	// quarantineWatch covers the first start of a quarantined shard.
	quarantineWatch = 65 * time.Second
	// outageSpread is the time within which all workers notice that an outage has begun or ended.
	outageSpread = 2500 * time.Millisecond
)

// lastFault is the state of the fault that ends a run.
type lastFault struct {
	began, deadly bool
	until         int64
	deaths        int
	quarantined   bool
	owners        map[sharding.Member]bool // when an outage began; a worker that has run nothing is evacuated
}

// awaitsLastFault begins that fault, and reports whether the run has to go on for it.
func (w *world) awaitsLastFault() bool {
	x, last := &w.workers, &w.workers.last
	if last.began {
		if last.deadly && !last.quarantined && w.now >= last.until {
			w.fail("I43", "shard 0 is not in quarantine after %d deaths", last.deaths)
		}
		return w.now < last.until
	}
	owners := map[sharding.Member]bool{}
	for _, r := range x.owners {
		owners[r.Owner] = true
	}
	switch {
	case w.opts.Seed%4 == 1:
		*last = lastFault{began: true, deadly: true, until: w.now + int64(5*time.Minute)}
		w.poison(0, last.until)
	case w.opts.Seed%4 == 3 && len(owners) > 1:
		lasts := outageSpread + w.upTo(5*time.Second)
		*last = lastFault{began: true, until: w.now + int64(lasts+2*outageSpread), owners: owners}
		w.failAllChecks(lasts)
		x.counts.outages++
	}
	return last.began
}

// poison makes a shard kill every worker that runs it, until some time.
func (w *world) poison(shard uint32, until int64) {
	w.logf("FAULT", nil, "shard %v kills its workers", shard)
	w.workers.deadly, w.workers.deadlyUntil = shard, until
	for _, k := range w.workers.all {
		for _, g := range k.holder.Holds(k.now()) {
			k.dieOf(g.Shard())
		}
	}
}

// dieOf ends a worker soon, if a shard that it runs is deadly.
func (k *worker) dieOf(shard uint32) {
	w, x := k.w, &k.w.workers
	if shard != x.deadly || w.now >= x.deadlyUntil {
		return
	}
	w.schedule(w.now+int64(w.upTo(w.workerLease()/8)), nil, func() {
		if !k.alive {
			return
		}
		if x.last.quarantined && len(k.shards) > 1 {
			w.fail("I43", "shard %d is in quarantine, and has killed %v with other shards", shard, k.member)
		}
		if x.last.deadly && !x.last.quarantined {
			x.last.deaths++
		}
		if x.last.deaths > mostDeaths {
			w.fail("I43", "shard %d has killed %d workers", shard, x.last.deaths)
		}
		k.kill()
	})
}

// failAllChecks has the health checks of all workers fail for some time, moments apart.
func (w *world) failAllChecks(lasts time.Duration) {
	w.logf("FAULT", nil, "all health checks fail for %v", lasts)
	for _, k := range w.workers.all {
		k.post(w.upTo(outageSpread), holder.HealthChecked{Unhealthy: "simulated outage"})
		k.post(lasts+w.upTo(outageSpread), holder.HealthChecked{})
	}
}

// judgeLastFault checks I43 and I44 for a shard whose state has changed.
func (w *world) judgeLastFault(e metadata.Explanation) {
	last, shard := &w.workers.last, e.Record.Shard
	switch {
	case last.owners[e.Record.Owner] && w.now < last.until && e.Decision.Cause == protocol.CauseHealth:
		w.fail("I44", "shard %d is evacuated because of a fault that all workers share", shard)
	case !last.began || e.Reason != metadata.ReasonQuarantined:
	case !last.deadly || shard != 0:
		w.fail("I43", "shard %d is in quarantine, and kills no worker", shard)
	case !last.quarantined:
		last.quarantined, last.until = true, w.now+int64(quarantineWatch)
		w.workers.counts.quarantined++
	}
}
