package faultsim

import (
	"testing"

	"github.com/droverhq/drover/internal/placement/coordinator"
)

// TestUpgrades runs seeds in which nodes are upgraded one by one, and go back, under all other faults: every
// invariant holds with two releases side by side, no server is given what it can't read, and the next version is
// active in the end. So it is where the lease TTL is lowered and all servers restart.
func TestUpgrades(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	runs := map[string]Options{"upgrade": {Upgrade: true, DrainTypes: true}, "lowered TTL": {Lower: true}}
	for name, o := range runs {
		t.Run(name, func(t *testing.T) {
			results := make([]Result, *simSeeds)
			parallel(len(results), func(i int) bool {
				o := o
				o.Seed = *simFrom + uint64(i)
				results[i] = Run(o)
				return results[i].Violation == nil
			})
			for _, r := range results {
				if r.Violation != nil {
					o.Seed = r.Seed
					t.Fatal(report(o, r))
				}
			}
		})
	}
}

// TestUpgradeMutations takes out what keeps releases apart: that all are asked before a version is activated, and
// that a shorter TTL counts for a new leader only once the longer leases have lapsed.
func TestUpgradeMutations(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	for name, o := range map[string]Options{
		"word of all members": {Upgrade: true, Coordinator: coordinator.Mutations{AskAll: true}},
		"wait for long leases": {Lower: true, Coordinator: coordinator.Mutations{SettleTTL: true},
			Blind: []string{"I7"}},
	} {
		t.Run(name, func(t *testing.T) {
			caught := make([]Result, 1000)
			parallel(len(caught), func(i int) bool {
				o := o
				o.Seed = uint64(i) + 1
				r := Run(o)
				// it is the rule that is missed
				if r.Violation != nil &&
					Run(Options{Seed: o.Seed, Upgrade: o.Upgrade, Lower: o.Lower, Blind: o.Blind}).Violation == nil {
					caught[i] = r
				}
				return caught[i].Violation == nil
			})
			for _, r := range caught {
				if r.Violation != nil {
					t.Logf("seed %d: %v", r.Seed, r.Violation)
					return
				}
			}
			t.Fatal("1000 seeds show nothing")
		})
	}
}
