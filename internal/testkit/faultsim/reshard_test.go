package faultsim

import (
	"bytes"
	"crypto/sha256"
	"flag"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/storage/split"
)

var simReshard = flag.Bool("sim.reshard", false, "with sim.seed: both types are resharded")

// resharding returns the options of a seed. The second type is embedded in half of the seeds, and in a shared database
// in the others. One seed in five has no faults.
func resharding(seed uint64) Options {
	return Options{Seed: seed, reshard: true, health: seed/wireEvery%2 == 0, steady: seed%5 == 0,
		MapPart: []int{0, 0, 3}[seed%3]}
}

// TestReshard splits shards under all faults (I30 to I32).
func TestReshard(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	seeds := *simSeeds
	var failed, splits, aborts atomic.Int64
	parallel(seeds, func(i int) bool {
		r := Run(resharding(*simFrom + uint64(i)))
		splits.Add(int64(r.splits))
		aborts.Add(int64(r.aborts))
		if r.Violation != nil {
			t.Errorf("seed %d: %v\nreplay: go test ./internal/testkit/faultsim -run TestSeeds "+
				"-sim.seed=%[1]d -sim.reshard -sim.trace", r.Seed, r.Violation)
			failed.Add(1)
		}
		return failed.Load() < 20
	})
	t.Logf("%d seeds, %d failed; %d splits, %d aborts", seeds, failed.Load(), splits.Load(), aborts.Load())
	if splits.Load() < int64(seeds) {
		t.Error("too few splits to show anything")
	}
}

func TestReshardRepeats(t *testing.T) {
	if testing.Short() {
		t.Skip("traces whole runs")
	}
	for _, seed := range []uint64{1, 6} {
		a, b, o := sha256.New(), sha256.New(), resharding(seed)
		o.Trace = a
		Run(o)
		o.Trace = b
		if Run(o); !bytes.Equal(a.Sum(nil), b.Sum(nil)) {
			t.Errorf("seed %d: two runs differ", seed)
		}
	}
}

// TestReshardMutations takes out one rule at a time. The second type is in a database, unless health is set. A
// database hides a stale switch, because a child that its owner has not filled copies its rows again.
func TestReshardMutations(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	stale, overtake := coordinator.Mutations{StaleSplits: true}, region.Mutations{SplitOrder: true}
	for name, c := range map[string]struct {
		off       Options
		invariant string
	}{
		"a scanned row resurrects a deleted one": {Options{split: split.Mutations{SkipMirrored: true}}, "I31"},
		"a write commits after the lag was zero": {Options{split: split.Mutations{Freeze: true}}, "I31"},
		"the same with replicas":                 {Options{split: split.Mutations{Freeze: true}, health: true}, "I31"},
		"the owner resumes before the switch":    {Options{split: split.Mutations{StayFrozen: true}}, "I31"},
		"a stale request switches":               {Options{Coordinator: stale, health: true}, "I31"},
		"an aborted attempt's rows survive":      {Options{split: split.Mutations{Wipe: true}}, "I31"},
		"a record commits unmirrored":            {Options{split: split.Mutations{AbortOnLoss: true}, Seed: 18}, "I31"},
		"an alarm fires in both shards":          {Options{wakeDeparted: true}, "I30"},
		"a direct message overtakes":             {Options{Region: overtake, Seed: 46}, "I12"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := c.off
			o.reshard = true
			for range 1000 {
				o.Seed++
				v := Run(o).Violation
				if v != nil && strings.HasPrefix(v.Invariant, c.invariant) &&
					Run(Options{Seed: o.Seed, reshard: true, health: o.health}).Violation == nil {
					t.Logf("seed %d: %v", o.Seed, v)
					return
				}
			}
			t.Error("1 000 seeds pass without the rule")
		})
	}
}

// Each of these seeds has found a bug.
func TestReshardRegressions(t *testing.T) {
	if testing.Short() {
		t.Skip("runs whole seeds")
	}
	for seed, what := range map[uint64]string{
		1848:  "a shard that an operator has just moved off an unhealthy node is moved again",
		2232:  "an heir stays its own standby",
		2823:  "a tell reaches a node whose map lacks the doubling",
		3048:  "a node with the doubled count in its file sends to an alias before its first map",
		7369:  "a replica reports damage that a later scrub does not find, and is evicted after that",
		10398: "a message is forwarded to a node with the initial count in its file, before its first map",
		15814: "a child's hold times out while its parent holds earlier messages",
	} {
		if r := Run(resharding(seed)); r.Violation != nil {
			t.Errorf("seed %d, %s: %v", seed, what, r.Violation)
		}
	}
}
