package faultsim

import (
	"sync/atomic"
	"testing"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/storage/replication"
)

// TestCopies runs seeds in which state moves and has standbys: nothing that was acknowledged is lost (I24).
func TestCopies(t *testing.T) { runCopies(t, Options{Copy: true}, "copy") }

// TestReplicas does so with a minimum of replicas and faulty disks (I26, I27).
func TestReplicas(t *testing.T) {
	runCopies(t, Options{Replicate: true, DrainTypes: true}, "replicate")
}

func runCopies(t *testing.T, options Options, flag string) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	var failed, moves atomic.Int64
	parallel(*simSeeds, func(i int) bool {
		o := options
		o.Seed = *simFrom + uint64(i)
		r := Run(o)
		moves.Add(int64(r.Moves))
		if r.Violation != nil {
			t.Errorf("seed %d: %v\nreplay: go test ./internal/testkit/faultsim -run TestSeeds "+
				"-sim.seed=%[1]d -sim.%[3]s -sim.trace", o.Seed, r.Violation, flag)
			failed.Add(1)
		}
		return failed.Load() < 20
	})
	t.Logf("%d seeds, %d failed; a seed has %d moves", *simSeeds, failed.Load(), moves.Load()/int64(*simSeeds))
}

// TestCopiesMutations takes out one rule at a time. The harm has to show, in what is stored or served: the checkers
// of the log's entries are blind. Where the harm is rare, the search begins near a seed that has shown it.
func TestCopiesMutations(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	for name, o := range map[string]Options{
		"C1 a copy counts before it is asked for": {Copies: replication.Mutations{CountFirst: true}},
		"C1 a copy counts until it is out":        {Copies: replication.Mutations{CountLast: true}},
		"C2 stale requests are refused":           {Coordinator: coordinator.Mutations{StaleSets: true}},
		"C3 only the set inherits":                {Coordinator: coordinator.Mutations{Inherit: true}},
		"C3 the first record of an epoch":         {Copies: replication.Mutations{FirstRecord: true}},
		"C4 rows from committed records alone":    {Copies: replication.Mutations{ApplyEarly: true}},
		"C5 pieces in order":                      {Copies: replication.Mutations{Order: true}, Seed: 10},
		"older owners are fenced":                 {Copies: replication.Mutations{Terms: true}},
		"an owner with an old disk yields":        {Copies: replication.Mutations{Yield: true}, Seed: 724},
		"rosters name the stores that are away":   {Copies: replication.Mutations{Roster: true}, Seed: 16},
		"the fence of a move":                     {Coordinator: coordinator.Mutations{Fence: true}, Seed: 18},
		"homes are checked against the set":       {Coordinator: coordinator.Mutations{Stores: true}},
		"old disks are refused":                   {Coordinator: coordinator.Mutations{OldStores: true}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o.Copy, o.Blind = true, []string{"I6", "I16"}
			for range 1000 {
				o.Seed++
				v := Run(o).Violation
				harms := v != nil && (v.Invariant == "I24" || v.Invariant == newOneOwner().Name())
				if harms && Run(Options{Seed: o.Seed, Copy: true}).Violation == nil {
					t.Logf("%s: seed %d: %v", name, o.Seed, v)
					return
				}
			}
			t.Error("1 000 seeds pass without the rule")
		})
	}
}

// TestReplicasMutations does the same for the rules of the minimum and of faulty disks.
func TestReplicasMutations(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	for name, c := range map[string]struct {
		off       replication.Mutations
		invariant string
		from      uint64
	}{
		"C6 no commit below the minimum":     {replication.Mutations{Minimum: true}, "I26", 0},
		"C6 a stalled replica is retained":   {replication.Mutations{Retain: true}, "I26", 0},
		"C7 catching up needs an equal hash": {replication.Mutations{Resume: true}, "I24", 374},
		"C8 a former replica is kept":        {replication.Mutations{KeepFormer: true}, "I27", 56},
		"C8 the source is verified":          {replication.Mutations{Verify: true}, "I27", 0},
		"C9 a faulty owner hands over":       {replication.Mutations{Handover: true}, "I25", 136},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := c.from; seed < c.from+1000; seed++ {
				v := Run(Options{Seed: seed, Replicate: true, Copies: c.off}).Violation
				if v != nil && v.Invariant == c.invariant &&
					Run(Options{Seed: seed, Replicate: true}).Violation == nil {
					t.Logf("seed %d: %v", seed, v)
					return
				}
			}
			t.Error("1 000 seeds pass without the rule")
		})
	}
}
