package faultsim

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var simDecisions = flag.String("sim.decisions", "", "with sim.seed and TestMixed: write each decision to this file")

// coveringSeeds is the number of seeds, from the first on, in which all features must meet.
const coveringSeeds = 100

func mixed(seed uint64) Options { return Options{Seed: seed, mixed: drawFeatures(seed)} }

// TestMixed combines the features of placement under all faults (I48, and the invariants of each feature).
func TestMixed(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	if *simSeed != 0 {
		replayMixed(t, mixed(*simSeed))
		return
	}
	results, lines := make([]Result, *simSeeds), make([]string, *simSeeds)
	parallel(*simSeeds, func(i int) bool {
		o := mixed(*simFrom + uint64(i))
		r, digest := recordRun(o, isDecision)
		verdict := "ok"
		if r.Violation != nil {
			verdict = "breaks " + r.Violation.Invariant
		}
		results[i], lines[i] = r, fmt.Sprintf("-sim.seed=%d: %s, %s\n", o.Seed, digest, verdict)
		return true
	})
	if *simRecord != "" {
		require.NoError(t, os.WriteFile(*simRecord, []byte(strings.Join(lines, "")), 0o600))
	}
	for _, r := range results {
		if r.Violation != nil && !t.Failed() {
			t.Error(report(mixed(r.Seed), r))
		} else if r.Violation != nil {
			t.Errorf("seed %d: %v", r.Seed, r.Violation)
		}
	}
	if *simFrom == 1 && len(results) >= coveringSeeds {
		assertFeaturesMeet(t, results[:coveringSeeds])
		assertFiguresMeetElections(t, results[:coveringSeeds])
	}
}

// assertFiguresMeetElections requires new leaders that find stored figures, and shards that have to start slowly.
func assertFiguresMeetElections(t *testing.T, results []Result) {
	var recalled, restarted, slowStarts int
	for _, r := range results {
		recalled += r.workers.recalled
		restarted += r.workers.recalledAfterRestart
		slowStarts += r.workers.slowStarts
	}
	t.Logf("%d leaders find stored figures, %d after a restart; %d find a slow start", recalled, restarted, slowStarts)
	assert.Positive(t, min(recalled, restarted, slowStarts))
}

func replayMixed(t *testing.T, plain Options) {
	o := plain
	if *simTrace {
		o.Trace = os.Stdout
	}
	if *simDecisions != "" {
		file, err := os.Create(*simDecisions)
		require.NoError(t, err)
		defer func() { assert.NoError(t, file.Close()) }()
		printDecisions(t, &o, file)
	}
	r := Run(o)
	t.Logf("features %v; occurred %v; %d steps in %v", o.mixed, r.occurred, r.Steps, r.Time)
	if r.Violation != nil {
		t.Fatal(report(plain, r))
	}
}

// assertFeaturesMeet requires each feature, and each pair that one type can have, to affect one type in some run.
func assertFeaturesMeet(t *testing.T, results []Result) {
	rarest, fewest := features(0), len(results)
	for a := features(1); a <= featureWaiting; a <<= 1 {
		for b := a; b <= featureWaiting; b <<= 1 {
			pair, met := a|b, 0
			if pair.has(featureColocation) && pair.has(workerFeatures) {
				continue
			}
			for _, r := range results {
				for _, occurred := range r.occurred { // unordered: any type will do
					if occurred&pair == pair {
						met++
						break
					}
				}
			}
			if a == b {
				t.Logf("%v occurs in %d seeds", a, met)
			}
			assert.Positive(t, met, "no seed has %v", pair)
			if met < fewest {
				rarest, fewest = pair, met
			}
		}
	}
	t.Logf("the rarest pair is %v, in %d of %d seeds", rarest, fewest, len(results))
}

// TestHardLimitMutations lets replies start shards whatever a worker still holds, and I49 must notice.
func TestHardLimitMutations(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	for seed := uint64(1); seed <= 1000; seed++ {
		o := mixed(seed)
		if !o.mixed.has(featureDeclared) {
			continue
		}
		o.Coordinator.Workers.Capacity = true
		if v := Run(o).Violation; v != nil && v.Invariant == "I49" {
			t.Logf("seed %d: %v", seed, v)
			assert.Nil(t, Run(mixed(seed)).Violation, "with the check")
			return
		}
	}
	t.Error("no seed notices")
}

// TestMixedRunsRepeat shows that a record can be compared with a later one.
func TestMixedRunsRepeat(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	parallel(3, func(i int) bool {
		o := mixed(*simFrom + uint64(i))
		_, first := recordRun(o, anyCommand)
		_, second := recordRun(o, anyCommand)
		return assert.Equal(t, first, second, "seed %d", o.Seed)
	})
}
