package faultsim

import (
	"flag"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/placement/metadata"
)

var simNamed = flag.Bool("sim.names", false, "with sim.seed: the worker type is named, or its workers prepare shards")

// withNames has names, preparations or both.
func withNames(seed uint64) Options {
	o := withWorkers(seed)
	o.names, o.prepare = seed%5 != 0, seed%5 < 3
	return o
}

// TestWorkersWithNames is TestWorkers while the list is edited, and workers prepare shards (I45 to I47).
func TestWorkersWithNames(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	var changes, prepared atomic.Int64
	parallel(*simSeeds, func(i int) bool {
		o := withNames(*simFrom + uint64(i))
		r := Run(o)
		changes.Add(int64(r.workers.changes))
		prepared.Add(int64(r.workers.prepared))
		if r.Violation != nil && !t.Failed() {
			t.Error(report(o, r))
		} else if r.Violation != nil {
			t.Errorf("seed %d: %v", r.Seed, r.Violation)
		}
		return true
	})
	t.Logf("%d changes of owner, %d of them prepared", changes.Load(), prepared.Load())
	if *simSeeds >= 5 {
		assert.Positive(t, prepared.Load(), "coverage")
	}
}

func TestNameMutations(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	for off, invariant := range map[metadata.NameMutations]string{
		{Vacate: true}: "I45", {Rule: true}: "I46", {Data: true}: "I46",
	} {
		noticed := false
		for seed := uint64(1); seed <= 100 && !noticed; seed++ {
			o := withNames(seed)
			o.Coordinator.Names = off
			v := Run(o).Violation
			noticed = v != nil && v.Invariant == invariant
		}
		assert.True(t, noticed, "%+v", off)
	}
}
