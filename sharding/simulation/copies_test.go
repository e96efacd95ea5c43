package simulation

import (
	"sync/atomic"
	"testing"

	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/copies"
)

// TestCopies runs seeds in which state moves and has standbys: nothing that was acknowledged is lost (I24).
func TestCopies(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	var failed, moves atomic.Int64
	parallel(*simSeeds, func(i int) bool {
		o := Options{Seed: *simFrom + uint64(i), Copy: true}
		r := Run(o)
		moves.Add(int64(r.Moves))
		if r.Violation != nil {
			t.Errorf("seed %d: %v\nreplay: go test ./sharding/simulation -run TestSeeds -sim.seed=%[1]d -sim.copy "+
				"-sim.trace", o.Seed, r.Violation)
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
		"C1 a copy counts before it is asked for": {Copies: copies.Mutations{CountFirst: true}},
		"C1 a copy counts until it is out":        {Copies: copies.Mutations{CountLast: true}},
		"C2 stale requests are refused":           {Coordinator: coordinator.Mutations{StaleSets: true}},
		"C3 only the set inherits":                {Coordinator: coordinator.Mutations{Inherit: true}},
		"C3 the first record of an epoch":         {Copies: copies.Mutations{FirstRecord: true}},
		"C4 rows from sure records alone":         {Copies: copies.Mutations{SureRows: true}},
		"C5 pieces in order":                      {Copies: copies.Mutations{Order: true}},
		"older owners are fenced":                 {Copies: copies.Mutations{Terms: true}},
		"an owner with an old disk yields":        {Copies: copies.Mutations{Yield: true}, Seed: 300},
		"rosters name the stores that are away":   {Copies: copies.Mutations{Roster: true}},
		"the fence of a move":                     {Coordinator: coordinator.Mutations{Fence: true}},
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
