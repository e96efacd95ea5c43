package faultsim

import (
	"flag"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/lease"
	"github.com/droverhq/drover/internal/storage/replication"
)

var simFailover = flag.Bool("sim.failover", false, "with sim.seed: as in TestFailover")

// failingOver returns the options of a seed. Of ten seeds, one has lasting faults and one splits shards.
func failingOver(seed uint64) Options {
	return Options{Seed: seed, failover: true, lasting: seed%10 == 3, reshard: seed%10 == 7}
}

// TestFailover runs a cluster as it is by default: with batched replication, health conditions and short leases.
func TestFailover(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	seeds := max(*simSeeds, 50) // few seeds have an early failover
	var failed, failovers atomic.Int64
	parallel(seeds, func(i int) bool {
		r := Run(failingOver(*simFrom + uint64(i)))
		failovers.Add(int64(r.failovers))
		if r.Violation != nil {
			t.Errorf("seed %d: %v\nreplay: go test ./internal/testkit/faultsim -run TestSeeds -sim.seed=%[1]d "+
				"-sim.failover -sim.trace", r.Seed, r.Violation)
			failed.Add(1)
		}
		return failed.Load() < 20
	})
	t.Logf("%d seeds, %d failed; %d shards failed over early", seeds, failed.Load(), failovers.Load())
	if failovers.Load() < int64(seeds/2) {
		t.Error("too few failovers to show anything")
	}
}

// Each of these seeds has found a bug.
func TestFailoverRegressions(t *testing.T) {
	for seed, what := range map[uint64]string{
		1253: "an isolated owner evicts its healthy standby, and keeps one that is isolated too",
	} {
		if r := Run(failingOver(seed)); r.Violation != nil {
			t.Errorf("seed %d, %s: %v", seed, what, r.Violation)
		}
	}
}

// TestFailoverMutations takes out one rule at a time. from is a seed that shows the harm; the search goes on from it.
func TestFailoverMutations(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	without := func(off lease.Mutations) Options { return Options{Coordinator: coordinator.Mutations{Lease: off}} }
	stale := Options{Coordinator: coordinator.Mutations{StaleSets: true}}
	torn := Options{Copies: replication.Mutations{Compare: true}, outage: true}
	for name, c := range map[string]struct {
		off       Options
		invariant string
		from      uint64
	}{
		"a firewall refuses a live owner":       {without(lease.Mutations{Detector: true}), "I1 ", 1},
		"an owner pauses before its reply":      {without(lease.Mutations{ReplyCheck: true}), "I1 ", 225},
		"a promise counts from its arrival":     {without(lease.Mutations{FromSend: true}), "I1 ", 259},
		"a region has not applied the fence":    {without(lease.Mutations{Regions: true}), "I1 ", 928},
		"a voter forgets a promise":             {without(lease.Mutations{Promises: true}), "I1 ", 23},
		"a voter forgets the fence":             {without(lease.Mutations{Memory: true}), "I1 ", 1},
		"an owner uses former voters":           {without(lease.Mutations{Version: true}), "I1 ", 97},
		"a promotion races with an eviction":    {stale, "I2", 1},
		"an heir with a torn log evicts":        {torn, "I24", 1},
		"slow standbys shrink the set too much": {Options{Copies: replication.Mutations{Floor: true}}, "I29", 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := c.off
			o.failover = true
			for o.Seed = c.from; o.Seed < c.from+2000; o.Seed++ {
				v := Run(o).Violation
				if v != nil && strings.HasPrefix(v.Invariant, c.invariant) &&
					Run(Options{Seed: o.Seed, failover: true, outage: o.outage}).Violation == nil {
					t.Logf("seed %d: %v", o.Seed, v)
					return
				}
			}
			t.Error("2 000 seeds pass without the rule")
		})
	}
}
