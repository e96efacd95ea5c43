package balanced_test

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
)

var (
	firstSeed = flag.Uint64("first-seed", 1, "the first seed of TestSettlesAndStaysQuiet")
	seedCount = flag.Uint64("seeds", 6, "how many seeds it plays")
	stalls    = flag.Bool("stalls", false, "let nodes in closed loop stall, as on an overloaded machine")
	trace     = flag.Bool("moves", false, "log each move of a cluster in closed loop")
)

// feasible reports whether a search that knows the true load brings five nodes within 15 % of both shares.
func feasible(rate, size []float64) bool {
	const nodes = 5
	r, owners := rand.New(rand.NewPCG(1, 0)), make([]int, len(rate))
	var columns [2][]float64
	var held [2][nodes]float64
	for c, column := range [...][]float64{rate, size} {
		total := 0.0
		for _, x := range column {
			total += x
		}
		for _, x := range column {
			columns[c] = append(columns[c], x*nodes/total)
		}
		held[c][0] = nodes
	}
	put := func(shard, to int) {
		for c := range held {
			held[c][owners[shard]] -= columns[c][shard]
			held[c][to] += columns[c][shard]
		}
		owners[shard] = to
	}
	for best, step := math.Inf(1), 0; step < 100_000 && best > 0; step++ {
		a, b := r.IntN(len(rate)), r.IntN(len(rate))
		fromA, fromB := owners[a], owners[b]
		if put(a, r.IntN(nodes)); step%2 == 0 {
			put(b, fromA)
		}
		outside := 0.0
		for _, share := range slices.Concat(held[0][:], held[1][:]) {
			x := max(math.Abs(share-1)-0.15, 0)
			outside += x * x
		}
		if outside == 0 {
			return true
		} else if outside <= best {
			best = outside
		} else {
			put(b, fromB)
			put(a, fromA)
		}
	}
	return false
}

// disturb plays a cluster until a node joins it or its hot spot shifts, and returns it at that moment.
func disturb(t *testing.T, seed uint64, event string) *live {
	r := rand.New(rand.NewPCG(seed, 5))
	shards, total, exponent := 100+r.IntN(157), 1000+1000*r.Float64(), 0.8+0.3*r.Float64()
	entities := shards * []int{1, 20}[r.IntN(2)]
	nodes := 5
	if event == "join" {
		nodes = 4
	}
	l := newLive(t, r, nodes, 1+r.IntN(2), zipf(r, shards, entities, exponent, total),
		logNormal(r, shards, 0.8+0.5*r.Float64()))
	l.run(30 + r.IntN(200))
	switch event {
	case "join":
		join(l.Snapshot)
	case "shift of all ranks":
		l.rate = zipf(r, shards, entities, exponent, total)
	case "shift of the busiest":
		for range 1 + r.IntN(3) {
			a, b := slices.Index(l.rate, slices.Sorted(slices.Values(l.rate))[shards-1-r.IntN(3)]), r.IntN(shards)
			l.rate[a], l.rate[b] = l.rate[b], l.rate[a]
		}
	}
	return l
}

// Two minutes after a join or a shift of the hot spot, five nodes are within 15 % of both shares, and nothing moves
// in the next ten minutes.
func TestSettlesAndStaysQuiet(t *testing.T) {
	for _, event := range []string{"join", "shift of all ranks", "shift of the busiest"} {
		played, moves := 0, 0
		var failures []string
		for seed := *firstSeed; seed < *firstSeed+*seedCount; seed++ {
			l := disturb(t, seed, event)
			if !feasible(l.rate, l.size) {
				continue
			}
			start, before := l.second, l.moves
			l.run(120)
			deviation, settled, busy := l.deviation(), l.moves, len(l.Busy)
			l.run(600)
			if late := l.moves - settled + busy; deviation > 0.15 || late > 0 {
				failures = append(failures, fmt.Sprintf("seed %d: %.0f %% off, %d late moves, the last after %d s",
					seed, 100*deviation, late, l.lastMove-start))
			}
			played, moves = played+1, moves+settled-before
		}
		t.Logf("%s: %d of %d feasible seeds pass, with %d moves each %q", event, played-len(failures), played,
			moves/max(played, 1), failures)
		assert.LessOrEqual(t, len(failures), played/50, event)
	}
}
