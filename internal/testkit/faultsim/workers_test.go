package faultsim

import (
	"flag"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/placement/fleet"
)

var simWorkers = flag.Bool("sim.workers", false, "with sim.seed: the cluster also has a worker type")

// withWorkers cuts the updates of the map into parts in one seed of three.
func withWorkers(seed uint64) Options {
	return Options{Seed: seed, workers: true, MapPart: []int{0, 0, 3}[seed%3]}
}

// TestWorkers runs the library's state machine against the coordinator, under the faults of both (I38 to I40,
// I43, I44).
func TestWorkers(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	var mu sync.Mutex
	var all workerCounts
	parallel(*simSeeds, func(i int) bool {
		o := withWorkers(*simFrom + uint64(i))
		r := Run(o)
		mu.Lock()
		defer mu.Unlock()
		c := r.workers
		all = workerCounts{
			all.changes + c.changes, all.fenced + c.fenced, all.failed + c.failed, all.replaced + c.replaced,
			all.resized + c.resized, all.quarantined + c.quarantined, all.outages + c.outages, 0,
			all.digests + c.digests, 0, 0, 0,
		}
		if r.Violation != nil && !t.Failed() {
			t.Error(report(o, r))
		} else if r.Violation != nil {
			t.Errorf("seed %d: %v", r.Seed, r.Violation)
		}
		return true
	})
	t.Logf("%+v", all)
	if *simSeeds >= 50 {
		assert.Positive(t, min(all.changes, all.fenced, all.failed, all.replaced, all.resized), "coverage")
		assert.Positive(t, min(all.quarantined, all.outages, all.digests), "coverage")
	}
}

// TestWorkerMutations takes each rule of the worker protocol out, and requires a seed in which a worker then holds a
// shard that is no longer its own. Packages holder and coordinator test the rest: the lists of a reply without a lease,
// the absence of a shard that is not moving, and epochs in a restored cluster.
func TestWorkerMutations(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	for name, mutate := range map[string]func(*Options){
		"1: the lease counts from the reply":    func(o *Options) { o.holder.LeaseFromReply = true },
		"2: the leader replies at once":         func(o *Options) { o.Coordinator.Workers.Barrier = true },
		"3: no margin":                          func(o *Options) { o.Coordinator.Workers.Margin = true },
		"3: a fenced shard is released at once": func(o *Options) { o.Coordinator.Workers.Covered = true },
		"4: a new leader assumes no lease":      func(o *Options) { o.Coordinator.Workers.Adopt = true },
		"5: seen is ignored":                    func(o *Options) { o.Coordinator.Workers.Seen = true },
		"6: late replies are used":              func(o *Options) { o.holder.LateReply = true },
		"6: held after the acknowledgement":     func(o *Options) { o.holder.HeldAfterAck = true },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := uint64(1); seed <= 1000; seed++ {
				o := withWorkers(seed)
				mutate(&o)
				if v := Run(o).Violation; v != nil && v.Invariant == "I38" {
					t.Logf("seed %d: %v", seed, v)
					assert.Nil(t, Run(withWorkers(seed)).Violation, "with the rule")
					return
				}
			}
			t.Error("no seed notices")
		})
	}
}

// TestWorkerFaultMutations takes out the leader's answer to a deadly shard and to a shared outage.
func TestWorkerFaultMutations(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	for invariant, off := range map[string]fleet.Mutations{"I43": {Deaths: true}, "I44": {Shared: true}} {
		noticed := false
		for seed := uint64(1); seed <= 100 && !noticed; seed += 2 {
			o := withWorkers(seed)
			o.Coordinator.Workers = off
			v := Run(o).Violation
			noticed = v != nil && v.Invariant == invariant
		}
		assert.True(t, noticed, invariant)
	}
}
