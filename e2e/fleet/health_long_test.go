//go:build linux

package fleet

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/seeded"
)

var (
	faultRounds = flag.Int("fleet.rounds", 10, "rounds of partial faults for each cluster size")
	faultKinds  = flag.String("fleet.faults", "", "comma-separated kinds of partial faults; empty: all")
	bounds      = flag.Bool("fleet.bounds", false, "assert the latency during partial faults")
)

const (
	recoveryBound   = 15 * time.Second
	judgedWindow    = 4 * time.Second
	maxLatencyRatio = 2
	// A node stays unhealthy for longer if its fault keeps returning.
	healingPatience = 6 * time.Minute
)

func needLong(t *testing.T) {
	t.Helper()
	if !*long {
		t.Skip("needs -fleet.long")
	}
	need(t)
}

// Within recoveryBound of a lasting partial fault, the ready nodes serve all requests again.
func TestLongPartialFaults(t *testing.T) {
	needLong(t)
	kinds := slices.DeleteFunc(slices.Sorted(maps.Keys(faults)), func(kind string) bool { return kind == noFault })
	if *faultKinds != "" {
		kinds = strings.Split(*faultKinds, ",")
		require.Subset(t, slices.Sorted(maps.Keys(faults)), kinds, "-fleet.faults has an unknown kind")
	}
	chosen := cmp.Or(*seed, seeded.Uint64())
	t.Logf("-fleet.seed=%d", chosen)
	for name, size := range map[string]int{"three": 3, "five": 5} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			plan := planRounds(rand.New(rand.NewPCG(chosen, uint64(size))), kinds, size)
			played := 0
			// A cluster that does not heal ends its subtest, and a new one plays the remaining rounds.
			for before := -1; before < played && played < len(plan); {
				before = played
				t.Run(fmt.Sprint("from-", played+1), func(t *testing.T) {
					var gate *fsyncGate
					if slices.Contains(kinds, slowDisk) {
						var err error
						gate, err = newFsyncGate()
						require.NoError(t, err)
					}
					c := newServiceCluster(t, size, gate)
					baseline := c.awaitHealthy(patience, 1)
					for _, r := range plan[played:] {
						played++
						baseline = r.play(c, baseline)
					}
				})
			}
			t.Logf("summary of %s nodes:\n%s", name, summarize(plan[:played]))
		})
	}
}

// faultRound is one fault and its result.
type faultRound struct {
	number       int
	kind         string
	victim, peer int // counted from the leader, so that a seed repeats their roles

	passed      bool
	lastFailure time.Duration // from the fault to the start of the last failed request
	ratio       float64       // of the median latencies with and without the fault
}

// planRounds uses every kind once, in random order, before it repeats any.
func planRounds(random *rand.Rand, kinds []string, size int) (plan []*faultRound) {
	for len(plan) < *faultRounds {
		for _, k := range random.Perm(len(kinds)) {
			nodes := random.Perm(size)
			r := &faultRound{number: len(plan) + 1, kind: kinds[k], victim: nodes[0], peer: nodes[1]}
			if r.kind == leaderOnly {
				r.victim, r.peer = 1+random.IntN(size-1), 0
			}
			plan = append(plan, r)
		}
	}
	return plan[:*faultRounds]
}

// play takes the median latency of the healthy cluster, and returns that of the healed one.
func (r *faultRound) play(c *serviceCluster, baseline time.Duration) time.Duration {
	leader := c.leading(c.nodes)
	nodes := append([]*machine{leader}, c.except(leader)...)
	victim, peer := nodes[r.victim], nodes[r.peer]
	title := fmt.Sprintf("round %d: %s on %s (peer %s, leader %s)",
		r.number, r.kind, victim.name, peer.name, leader.name)
	diagnose, violations, intact := c.diagnostics(), c.load.violationCount(), false
	defer func() {
		if !intact {
			c.t.Errorf("%s FAILED: the cluster did not heal, or lost or doubled a write", title)
			diagnose()
		}
	}()

	began := time.Now()
	heal := faults[r.kind](c, victim, peer)
	<-time.After(time.Until(began.Add(time.Duration(float64(recoveryBound) * *slow))))
	sample, err := c.observe(judgedWindow)
	failed := c.load.since(began).failed()
	if len(failed) > 0 {
		r.lastFailure = failed[len(failed)-1].began.Sub(began)
	}
	r.ratio = float64(sample.median()) / float64(baseline)
	if *bounds && r.ratio > maxLatencyRatio {
		err = errors.Join(err, fmt.Errorf("the median latency is %.2f times the healthy one", r.ratio))
	}
	c.t.Logf("%s: %d requests failed, the last at %.1f s; median %s, healthy %s, ratio %.2f",
		title, len(failed), r.lastFailure.Seconds(), sample.median(), baseline, r.ratio)
	if err != nil {
		c.t.Errorf("%s FAILED: %v", title, err)
		diagnose()
	}

	heal()
	healed := time.Now()
	baseline = c.awaitHealthy(healingPatience, 1)
	c.t.Logf("round %d: healthy %.1f s after the fault ended; %d requests failed meanwhile",
		r.number, time.Since(healed).Seconds(), len(c.load.since(healed).failed()))
	intact = c.load.violationCount() == violations
	r.passed = intact && err == nil
	return baseline
}

func summarize(played []*faultRound) string {
	byKind := map[string][]*faultRound{}
	for _, r := range played {
		byKind[r.kind] = append(byKind[r.kind], r)
	}
	var lines []string
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		var failed []int
		var last, ratio float64
		for _, r := range byKind[kind] {
			last, ratio = max(last, r.lastFailure.Seconds()), max(ratio, r.ratio)
			if !r.passed {
				failed = append(failed, r.number)
			}
		}
		lines = append(lines, fmt.Sprintf("%-13s %3d rounds; latest failure %4.1f s; worst ratio %6.2f; failed: %v",
			kind, len(byKind[kind]), last, ratio, failed))
	}
	return strings.Join(lines, "\n")
}
