package faultsim

import (
	"bytes"
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/strategy/rollout"
)

var (
	simSeed      = flag.Uint64("sim.seed", 0, "run this seed alone")
	simSeeds     = flag.Int("sim.seeds", 50, "number of seeds, from sim.from on")
	simFrom      = flag.Uint64("sim.from", 1, "first seed")
	simKeep      = flag.Bool("sim.keep", false, "with sim.seed: one type keeps state")
	simCopy      = flag.Bool("sim.copy", false, "with sim.seed: that state moves, and has standbys")
	simReplicate = flag.Bool("sim.replicate", false, "with sim.seed: with a minimum of replicas")
	simHealth    = flag.Bool("sim.health", false, "with sim.seed: with partial faults")
	simLasting   = flag.Bool("sim.lasting", false, "with sim.seed: only partial faults, which last")
	simUpgrade   = flag.Bool("sim.upgrade", false, "with sim.seed: nodes are upgraded one by one")
	simLower     = flag.Bool("sim.lower", false, "with sim.seed: the lease TTL is lowered")
	simTrace     = flag.Bool("sim.trace", false, "with sim.seed: print every event and command")
)

// minSteps is the least that a seed must play to prove something, counted in steps of the real machines alone.
const minSteps = 5000

// TestMain gives the collector less to do: a seed's garbage is small, and gone with the seed.
func TestMain(m *testing.M) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400)
	}
	os.Exit(m.Run())
}

// tail keeps the last lines written to it.
type tail struct {
	lines []string
	keep  int
}

func (t *tail) Write(p []byte) (int, error) {
	t.lines = append(t.lines, string(p))
	if len(t.lines) > 2*t.keep {
		t.lines = append(t.lines[:0:0], t.lines[len(t.lines)-t.keep:]...)
	}
	return len(p), nil
}

func (t *tail) String() string {
	return strings.Join(t.lines[max(0, len(t.lines)-t.keep):], "")
}

// report tells of a violation with the end of the trace: a seed gives the same run again.
func report(o Options, r Result) string {
	end := &tail{keep: 60}
	o.Trace = end
	again := Run(o)
	repeat := ""
	if again.Violation == nil || *again.Violation != *r.Violation {
		repeat = "\nThe seed did NOT repeat: the simulation is not deterministic."
	}
	keep := ""
	if o.Keep {
		keep = " -sim.keep"
	} else if o.Copy {
		keep = " -sim.copy"
	}
	if o.Replicate {
		keep = " -sim.replicate"
	}
	if o.Upgrade {
		keep = " -sim.upgrade"
	}
	if o.Lower {
		keep = " -sim.lower"
	}
	if o.reshard {
		keep = " -sim.reshard"
	}
	if o.rules {
		keep = " -sim.rules"
	}
	if o.policy {
		keep = " -sim.policy"
	}
	if o.colocated {
		keep = " -sim.colocated"
	}
	if o.proxied {
		keep = " -sim.proxied"
	}
	if o.workers {
		keep = " -sim.workers"
	}
	if o.names || o.prepare {
		keep = " -sim.names"
	}
	test := "TestSeeds"
	if o.mixed != 0 {
		test = "TestMixed$"
	}
	return fmt.Sprintf("seed %d: %v%s\nreplay: go test ./internal/testkit/faultsim -run %s -sim.seed=%d%s "+
		"-sim.trace\n%s",
		r.Seed, r.Violation, repeat, test, r.Seed, keep, end)
}

// TestTenSeeds is the simulation's part of `go test -short`. Its seeds follow the 100 that other tests run by default.
func TestTenSeeds(t *testing.T) {
	runs := []Options{{}, {}, {}, {}, {}, {Keep: true}, {Keep: true}, {Copy: true}, {Copy: true},
		resharding(110)}
	parallel(len(runs), func(i int) bool {
		o := runs[i]
		o.Seed = uint64(101 + i)
		if r := Run(o); r.Violation != nil {
			t.Error(report(o, r))
		}
		return true
	})
}

// TestSeeds runs seeds with their faults; every invariant of docs/internals/invariants.md must hold.
func TestSeeds(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	if *simSeed != 0 {
		plain := Options{Seed: *simSeed, Keep: *simKeep, Copy: *simCopy, Replicate: *simReplicate}
		plain.Upgrade, plain.Lower = *simUpgrade, *simLower
		plain.DrainTypes = plain.Replicate || plain.Upgrade
		plain.health, plain.lasting, plain.outage = *simHealth, *simLasting, *simOutage
		if *simReshard {
			plain = resharding(*simSeed)
		}
		if *simFailover {
			plain = failingOver(*simSeed)
		}
		if *simWorkers {
			plain = withWorkers(*simSeed)
		}
		if *simNamed {
			plain = withNames(*simSeed)
		}
		if *simRules {
			plain = withRules(*simSeed)
		}
		if *simPolicy {
			plain = withPolicy(*simSeed)
		}
		if *simColocated {
			plain = colocated(*simSeed)
		}
		if *simProxied {
			plain = proxied(*simSeed)
		}
		o := plain
		if *simTrace {
			o.Trace = os.Stdout
		}
		r := Run(o)
		t.Logf("%+v", r)
		if r.Violation != nil {
			t.Fatal(report(plain, r))
		}
		return
	}
	var done, steps, moves, changes, returned atomic.Int64
	began := time.Now()
	results := make([]Result, *simSeeds)
	parallel(*simSeeds, func(i int) bool {
		results[i] = Run(Options{Seed: *simFrom + uint64(i)})
		steps.Add(int64(results[i].Steps))
		moves.Add(int64(results[i].Moves))
		returned.Add(int64(results[i].returned))
		changes.Add(int64(results[i].Changes))
		if n := done.Add(1); n%200 == 0 {
			fmt.Fprintf(os.Stderr, "simulation: %d of %d seeds, %.1f a second\n", n, *simSeeds,
				float64(n)/time.Since(began).Seconds())
		}
		return true
	})
	failed := 0
	for _, r := range results {
		switch {
		case r.Violation != nil:
			if failed++; failed <= 3 {
				t.Error(report(Options{Seed: r.Seed}, r))
			} else {
				t.Errorf("seed %d: %v", r.Seed, r.Violation)
			}
		case r.Steps < minSteps || r.Faults < minFaults:
			t.Errorf("seed %d has %d steps and %d faults, fewer than %d and %d", r.Seed, r.Steps, r.Faults, minSteps,
				minFaults)
		}
	}
	n := int64(*simSeeds)
	if n >= 50 && returned.Load() == 0 {
		t.Error("no handoff has returned a message")
	}
	t.Logf("%d seeds, %d failed, %.1f a second; a seed has %d steps, %d moves and %.1f changes of strategy on average",
		n, failed,
		float64(n)/time.Since(began).Seconds(), steps.Load()/n, moves.Load()/n, float64(changes.Load())/float64(n))
}

// TestMapInParts runs seeds in which no map update fits into one frame: parts get lost,
// doubled and out of order, and every node has the whole map in the end (I8, I15).
func TestMapInParts(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	parallel(min(40, *simSeeds), func(i int) bool {
		if r := Run(Options{Seed: *simFrom + uint64(i), MapPart: 3}); r.Violation != nil {
			t.Errorf("seed %d: %v", r.Seed, r.Violation)
		}
		return true
	})
}

// TestShardsWithState runs seeds in which one type keeps state on the disks of nodes: its shards follow it.
func TestShardsWithState(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	parallel(max(min(40, *simSeeds), *simSeeds/4), func(i int) bool {
		if o := (Options{Seed: *simFrom + uint64(i), Keep: true}); Run(o).Violation != nil {
			t.Error(report(o, Run(o)))
		}
		return !t.Failed()
	})
}

// parallel runs f(0) … f(n-1) on all cores, until one returns false.
func parallel(n int, f func(i int) bool) {
	var next atomic.Int64
	var stop atomic.Bool
	var wg sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for !stop.Load() {
				i := int(next.Add(1)) - 1
				if i >= n {
					return
				}
				if !f(i) {
					stop.Store(true)
				}
			}
		})
	}
	wg.Wait()
}

// TestSameSeedSameRun holds the simulation to its own promise.
func TestSameSeedSameRun(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	for seed := uint64(1); seed <= 3; seed++ {
		a, b := sha256.New(), sha256.New()
		Run(Options{Seed: seed, Trace: a})
		Run(Options{Seed: seed, Trace: b})
		if !bytes.Equal(a.Sum(nil), b.Sum(nil)) {
			t.Errorf("seed %d: two runs differ", seed)
		}
	}
}

// TestDeafShadow runs seeds with what shadows say and without it: both are the same run, to the last event.
func TestDeafShadow(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	asked := 0
	for seed := uint64(1); seed <= 6; seed++ {
		a, b := sha256.New(), sha256.New()
		asked += Run(Options{Seed: seed, Trace: a}).Shadowed
		if n := Run(Options{Seed: seed, Trace: b, DeafShadow: true}).Shadowed; n != 0 {
			t.Fatalf("seed %d: %d questions to a shadow that hears none", seed, n)
		}
		if !bytes.Equal(a.Sum(nil), b.Sum(nil)) {
			t.Errorf("seed %d: what a shadow says changes the run", seed)
		}
	}
	if asked < 20 {
		t.Errorf("shadows were asked %d times: the seeds show nothing", asked)
	}
}

// TestMutations takes out one safety rule each; the simulation must fail within 1 000 seeds. Where a
// checker sees the missing rule itself it is blinded in a second round: what the rule is there to prevent
// must show too. What a leader does before its barrier the term check and the re-check at apply make
// harmless, but for one thing: from an old state it takes the longest lease for too short, and gives a
// shard away that is still served (I1). That takes a TTL that has changed, so Raise has it raised.
func TestMutations(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	type mutation struct {
		name    string
		options Options
	}
	mutations := []mutation{
		{"barrier", Options{Coordinator: coordinator.Mutations{Barrier: true}}},
		{"epoch check", Options{Region: region.Mutations{EpochCheck: true}}},
		{"lease margin", Options{Coordinator: coordinator.Mutations{LeaseMargin: true}}},
		{"ordering holds", Options{Region: region.Mutations{Holds: true}}},
		{"re-check at apply", Options{Coordinator: coordinator.Mutations{RecheckApply: true}}},
		{"suspension", Options{Region: region.Mutations{Lease: true}}},
		{"majority before the entry", Options{Rollout: rollout.Mutations{Majority: true}}},
		{"shadow's want of effect", Options{Coordinator: coordinator.Mutations{Shadow: true}}},
		{"append after a deletion", Options{ForgetAppend: true}},
		{"search for servers that have moved", Options{AskLog: true}},
		{"write before the acknowledgement", Options{AckUnwritten: true}},
		{"homes by store", Options{Keep: true, Coordinator: coordinator.Mutations{Stores: true}}},
		{"refusal of old disks", Options{Keep: true, Coordinator: coordinator.Mutations{OldStores: true}}},
		{"refusal of disks that were given " +
			"up", Options{Keep: true, Coordinator: coordinator.Mutations{LostStores: true}}},
	}
	if *simSeeds >= 1000 { // by their consequences some rules take hundreds of seeds
		mutations = append(mutations, []mutation{
			{"barrier, unseen by I5 and I7", Options{Coordinator: coordinator.Mutations{Barrier: true},
				Blind: []string{"I5", "I7"}, Raise: true}},
			{"lease margin, unseen by I7", Options{Coordinator: coordinator.Mutations{LeaseMargin: true},
				Blind: []string{"I7"}}},
			{"re-check at apply, unseen by I6", Options{Coordinator: coordinator.Mutations{RecheckApply: true},
				Blind: []string{"I6"}}},
			{"re-check at apply, unseen by I6 and I15", Options{Coordinator: coordinator.Mutations{RecheckApply: true},
				Blind: []string{"I6", "I15"}}},
			{"majority before the entry, unseen by I18", Options{Rollout: rollout.Mutations{Majority: true},
				Blind: []string{"I18"}}},
			{"suspension, unseen by I3 and I11", Options{Region: region.Mutations{Lease: true},
				Blind: []string{"I3", "I11"}}},
		}...)
	}
	for _, m := range mutations {
		t.Run(m.name, func(t *testing.T) {
			results := make([]Result, 1000)
			if len(m.options.Blind) > 0 { // the damage is much rarer than the broken rule
				results = make([]Result, 10_000)
			}
			parallel(len(results), func(i int) bool {
				o := m.options
				o.Seed = uint64(i) + 1
				r := Run(o)
				whole := Options{Seed: o.Seed, Blind: o.Blind, Raise: o.Raise, Keep: o.Keep}
				if r.Violation != nil && Run(whole).Violation == nil { // it is the rule that is missed
					results[i] = r
				}
				return results[i].Violation == nil
			})
			caught := slices.IndexFunc(results, func(r Result) bool { return r.Violation != nil })
			if caught < 0 {
				t.Fatalf("without the %s %d seeds show nothing", m.name, len(results))
			}
			r := results[caught]
			t.Logf("seed %d: %v", r.Seed, r.Violation)
		})
	}
}
