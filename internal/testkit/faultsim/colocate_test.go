package faultsim

import (
	"flag"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
)

var simColocated = flag.Bool("sim.colocated", false, "with sim.seed: with placement rules, shard keys and co-location")

// colocated takes turns: types in memory, types in a database that are resharded, and embedded keys that are.
func colocated(seed uint64) Options {
	return Options{Seed: seed, rules: true, colocated: true, reshard: seed%3 > 0, failover: seed%3 == 2}
}

// TestColocation has followers keep up with their leading shards under all faults (I34), within require (I33).
func TestColocation(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	var followed atomic.Int64
	parallel(*simSeeds, func(i int) bool {
		o := colocated(*simFrom + uint64(i))
		r := Run(o)
		if followed.Add(int64(r.followed)); r.Violation != nil && !t.Failed() {
			t.Error(report(o, r))
		} else if r.Violation != nil {
			t.Errorf("seed %d: %v", r.Seed, r.Violation)
		}
		return true
	})
	t.Logf("%d moves of followers", followed.Load())
	assert.True(t, followed.Load() > 0 || *simSeeds < 10, "no follower has moved")
}
