package faultsim

import (
	"flag"
	"testing"

	"github.com/droverhq/drover/internal/storage/replication"
)

var simOutage = flag.Bool("sim.outage", false, "with sim.seed: all nodes fail in turn, and one stays down")

// TestOutage checks that a lone replica rebuilds its shards if its log is proven complete, and only then.
func TestOutage(t *testing.T) { runCopies(t, Options{outage: true}, "outage") }

func TestOutageMutations(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	for name, c := range map[string]struct {
		off       replication.Mutations
		invariant string
	}{
		"C6 logs are compared first":       {replication.Mutations{Compare: true}, "I24"},
		"C6 a complete replica rebuilds":   {replication.Mutations{Rebuild: true}, "I25"},
		"C6 a proof ends with its lineage": {replication.Mutations{Lineage: true}, "I24"},
		"C6 a restart does not end doubt":  {replication.Mutations{Stamp: true}, "I24"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(1000) {
				v := Run(Options{Seed: seed, outage: true, Copies: c.off}).Violation
				if v != nil && v.Invariant == c.invariant && Run(Options{Seed: seed, outage: true}).Violation == nil {
					t.Logf("seed %d: %v", seed, v)
					return
				}
			}
			t.Error("1 000 seeds pass without the rule")
		})
	}
}
