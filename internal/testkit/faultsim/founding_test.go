package faultsim

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/cluster/bootstrap"
)

// Fewer than twice Expect coordinators found one cluster, whatever each of them sees, and whatever gets lost.
func TestFoundingSeeds(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	t.Parallel()
	wiped, commands := 0, 0
	for i := range uint64(20 * *simSeeds) { // one takes little
		seed := 20*(*simFrom-1) + 1 + i
		r := RunFounding(FoundingOptions{Seed: seed})
		require.Empty(t, r.Violation, "seed %d", seed)
		wiped += r.Wiped
		commands += r.Commands
	}
	require.Positive(t, wiped)
	t.Logf("%d commands, %d disks lost", commands, wiped)
}

// A server crashes with each command of a founding in turn, and likewise one more coordinator starts with each, the
// first by name.
func TestFoundingAtEachStep(t *testing.T) {
	t.Parallel()
	for _, n := range []struct{ expect, servers int }{{1, 1}, {2, 2}, {2, 3}, {3, 3}, {3, 4}, {3, 5}, {5, 5}} {
		o := FoundingOptions{Seed: 1, Expect: n.expect, Servers: n.servers, Calm: true}
		commands := RunFounding(o).Commands
		require.Greater(t, commands, n.servers)
		for at := 1; at <= commands; at++ {
			crash := o
			crash.CrashAt = at
			require.Empty(t, RunFounding(crash).Violation, "%+v", crash)
			if n.servers > n.expect {
				late := o
				late.LateAt = at
				require.Empty(t, RunFounding(late).Violation, "%+v", late)
			}
		}
	}
}

// Without one of its rules a founding makes two clusters, and the check sees it.
func TestFoundingMutations(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	t.Parallel()
	for name, mutations := range map[string]bootstrap.Mutations{
		"a promise is on disk before it is told": {Durable: true},
		"the count does not depend on the view":  {Count: true},
		"nothing below a promise is accepted":    {Promise: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(20_000) {
				r := RunFounding(FoundingOptions{Seed: seed, Expect: 2, Servers: 3, Mutations: mutations})
				if r.Violation != "" {
					require.Contains(t, r.Violation, "two clusters")
					t.Logf("seed %d: %s", seed, r.Violation)
					return
				}
			}
			t.Fatal("no seed shows that the rule is needed")
		})
	}
}
