package faultsim

import (
	"flag"
	"testing"

	"github.com/droverhq/drover/internal/placement/scheduler"
)

var simRules = flag.Bool("sim.rules", false, "with sim.seed: with placement rules")

// withRules runs embedded storage with short leases in three seeds of four, and a database in the other. Half reshard.
func withRules(seed uint64) Options {
	return Options{Seed: seed, rules: true, failover: seed%4 != 3, reshard: seed%4 >= 2}
}

// TestRules changes labels and rules under all faults (I33).
func TestRules(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	parallel(*simSeeds, func(i int) bool {
		o := withRules(*simFrom + uint64(i))
		if r := Run(o); r.Violation != nil && !t.Failed() {
			t.Error(report(o, r))
		} else if r.Violation != nil {
			t.Errorf("seed %d: %v", r.Seed, r.Violation)
		}
		return true
	})
}

// TestRuleMutations takes out each check of the rules, and I33 must notice.
func TestRuleMutations(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	for name, m := range map[string]struct {
		off  scheduler.Mutations
		from uint64 // a seed that has noticed it, which saves the search
	}{
		"eligibility":         {scheduler.Mutations{Require: true}, 1},
		"end of copies":       {scheduler.Mutations{StopCopies: true}, 1},
		"permitted successor": {scheduler.Mutations{Successor: true}, 50},
		"split":               {scheduler.Mutations{Split: true}, 3},
		"replacement first":   {scheduler.Mutations{Replace: true}, 9},
		"confirmation":        {scheduler.Mutations{Keep: true}, 8},
		"preferred successor": {scheduler.Mutations{Prefer: true}, 12},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := m.from; seed < m.from+1000; seed++ {
				o := withRules(seed)
				o.Coordinator.Rules = m.off
				if v := Run(o).Violation; v != nil && v.Invariant == "I33" && Run(withRules(seed)).Violation == nil {
					t.Logf("seed %d: %v", seed, v)
					return
				}
			}
			t.Fatal("no seed notices it")
		})
	}
}
