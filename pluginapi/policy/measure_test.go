package policy

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
)

var measure = flag.Bool("policy.measure", false, "compare single moves, exchanges and annealing on random clusters")

type sample []float64

func (s sample) mean() (sum float64) {
	for _, v := range s {
		sum += v / float64(len(s))
	}
	return sum
}

func (s sample) String() string {
	slices.Sort(s)
	return fmt.Sprintf("%.2f/%.2f/%.2f", s.mean(), s[len(s)*9/10], s[len(s)-1])
}

var fills = []float64{0.5, 0.7, 0.8, 0.88, 0.93, 0.96, 0.98}

// docs/strategies/policies.md has these figures. Each is the mean, the 90th percentile and the worst.
func TestMeasureQuality(t *testing.T) {
	if !*measure {
		t.Skip("needs -policy.measure")
	}
	r, rows, names := rand.New(rand.NewPCG(20270108, 0)), map[string]*[10]sample{}, []string(nil)
	for _, size := range [][3]int{{6, 48, 10}, {12, 160, 10}, {12, 600, 4}, {48, 640, 6}, {99, 2500, 2}} {
		for trial := range size[2] * (len(fills) + 1) {
			k := trial % (len(fills) + 1)
			in := randomInstance(r, size[0], size[1], append(fills, 1)[k], k == len(fills))
			before, after := in.model(), in.model()
			before.single, after.s.Stoppable = true, trial/(len(fills)+1)%2 == 0
			require.True(t, before.settle(2000) && after.settle(2000))
			a, b := in.busiest(before.s.Owners), in.busiest(after.s.Owners)
			best := in.anneal(rand.New(rand.NewPCG(1, 0)))
			if math.IsInf(best, 1) {
				t.Log("no reference", size, in.Fill)
				continue
			}
			over := func(m *model) float64 { return min(math.Floor(slices.Max(in.fills(m.s.Owners))-1e-9), 1) }
			for _, name := range []string{fmt.Sprint("fill ", in.Fill), fmt.Sprint("size ", size[:2]), "all"} {
				if rows[name] == nil {
					rows[name], names = new([10]sample), append(names, name)
				}
				for i, v := range []float64{
					a / best, b / best, float64(100*before.moves) / float64(size[1]),
					float64(100*after.moves) / float64(size[1]), float64(100*after.released) / float64(size[1]),
					float64(after.lastMove), float64(before.steps), float64(after.steps), over(before), over(after),
				} {
					rows[name][i] = append(rows[name][i], v)
				}
			}
		}
	}
	slices.Sort(names)
	for _, name := range names {
		c := rows[name]
		t.Logf("%s (%d): %v -> %v; moves %.0f -> %.0f %% (%.0f released); calls %.0f/%.0f; steps %.0f -> %.0f; "+
			"over %.2f -> %.2f", name, len(c[0]), c[0], c[1], c[2].mean(), c[3].mean(), c[4].mean(), c[5].mean(),
			slices.Max(c[5]), slices.Max(c[6]), slices.Max(c[7]), c[8].mean(), c[9].mean())
	}
	var roomy, full sample
	for _, fill := range append(fills, 1) {
		reached := rows[fmt.Sprint("fill ", fill)][1]
		if fill <= 0.93 {
			roomy = append(roomy, reached...)
		} else {
			full = append(full, reached...)
		}
	}
	require.Less(t, roomy.mean(), 1.07)
	require.Less(t, full.mean(), 1.2)
}

func TestMeasureScale(t *testing.T) {
	if !*measure {
		t.Skip("needs -policy.measure")
	}
	for _, nodes := range []int{100, 4096} {
		for _, single := range []bool{true, false} {
			in := randomInstance(rand.New(rand.NewPCG(8, 0)), nodes, 100_000, 0.88, false)
			m, text := in.model(), ""
			m.single = single
			for _, calls := range []int{100, 200, 700} {
				m.settle(calls)
				text += fmt.Sprintf(" %.2f after %d calls and %d moves;", in.busiest(m.s.Owners), m.round, m.moves)
			}
			t.Logf("%d nodes, single %v:%s at most %d steps", nodes, single, text, m.steps)
		}
	}
}

// Each fault lasts 600 rounds. Moves in the second half are late.
func TestMeasureFaults(t *testing.T) {
	if !*measure {
		t.Skip("needs -policy.measure")
	}
	for _, c := range []struct {
		name string
		set  func(m *model)
	}{
		{"slow stops", func(m *model) {}},
		{"a third skipped", func(m *model) { m.skips = func(pluginapi.Move) bool { return m.r.IntN(3) == 0 } }},
		{"node 0 refuses", func(m *model) { m.skips = func(v pluginapi.Move) bool { return v.Target == 0 } }},
		{"a fifth never move", func(m *model) { m.skips = func(v pluginapi.Move) bool { return v.Shard%5 == 0 } }},
		{"one move a plan", func(m *model) { m.s.MaxMoves = 1 }},
		{"stops of up to 40 s", func(m *model) { m.slowest = 19 }},
		{"memo lost in 10 %", func(m *model) { m.forgets = 0.1 }},
		{"memo always lost", func(m *model) { m.forgets = 1 }},
		{"noise of 3 %", func(m *model) { m.noise = 0.03 }},
	} {
		for _, single := range []bool{true, false} {
			if single && c.name != "noise of 3 %" {
				continue // nothing would move
			}
			r, late, all, exceeded, restless, worst, longest := rand.New(rand.NewPCG(3, 0)), 0, 0, 0, 0, 0.0, 0
			var reached sample
			byFill := map[float64]int{}
			for trial := range 24 {
				k := 2 + trial%6
				in := randomInstance(r, 12, 156, append(fills, 1)[k], k == len(fills))
				m := in.model()
				m.single = true
				m.settle(200) // single moves may spread an excess
				m.single, m.slowest, m.moves = single, 3, 0
				initial := in.fills(m.s.Owners)
				m.watch = func(_ uint32, n int) {
					if fill := in.fills(m.s.Owners)[n]; fill > max(initial[n], 1) {
						exceeded, worst = exceeded+1, max(worst, fill)
					}
				}
				c.set(m)
				half := 0
				for round := range 600 {
					if m.step(); round == 300 {
						half = m.moves
					}
				}
				late, all, restless = late+m.moves-half, all+m.moves, restless+min(m.moves-half, 1)
				byFill[in.Fill], longest = byFill[in.Fill]+m.moves-half, max(longest, m.longest)
				if !slices.Contains(m.s.Owners, none) {
					reached = append(reached, in.busiest(m.s.Owners))
				}
			}
			t.Logf("%s, single %v: %d moves, %d late in %d clusters %v; %d starts over the limit, up to %.3f; "+
				"no owner for up to %d s; busiest %v", c.name, single, all, late, restless, byFill, exceeded,
				cmp.Or(worst, 1), 2*longest, reached)
		}
	}
}
