package search

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/simulator/sample"
	"github.com/droverhq/drover/pluginapi"
)

const (
	// These limit the histories that are played until they settle. Larger ones only test the calls.
	maxSettledShards, maxSettledNodes = 400, 130
	// largeEvery is the distance between two such large histories.
	largeEvery = 32
	// smallTypesEvery is the distance between two histories that also try many small types.
	smallTypesEvery = 3
	// wallClock is a time in 2027, in ms. It overflows 32 bits, as a real one does.
	wallClock = 1_800_000_000_000
)

// generator draws one history.
type generator struct {
	*rand.Rand
	*history
	maxShards int

	examples []node   // nodes of a scenario
	zones    []string // that nodes get in turn
	weights  []int
	spot     bool // some nodes have a tag that rules refer to

	names     map[string]bool
	up        []node           // the nodes that take shards after the steps so far
	endings   []func() []event // of the temporary conditions
	upgraded  bool
	resharded bool
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

// generate returns the history of a seed. Consecutive seeds cycle through the sizes and the loads.
func generate(seed uint64, p *profile, o *Options) *history {
	maxShards, maxNodes := cmp.Or(o.MaxShards, DefaultMaxShards), max(o.MaxNodes, DefaultMaxNodes)
	r, k := rand.New(rand.NewPCG(seed, 0)), int(seed%math.MaxInt32)
	h := &history{profile: p, now: wallClock, smallTypes: k%smallTypesEvery == 0}
	g := &generator{Rand: r, history: h, maxShards: maxShards, names: map[string]bool{}}
	nodes := []int{3, 4, 2, 6, 12 + g.IntN(5), 5, 3, 7 + g.IntN(4), 4, 1, 3}[k%11]
	if k%22 == 10 {
		nodes = 20 + g.IntN(min(maxNodes, maxSettledNodes)-22)
	}
	h.shards = nodes*pick(g, 0, 1, 4, 8, 8, 12, 24) + pick(g, 0, 1, nodes-1, g.IntN(nodes))
	h.shards = max(min(h.shards, maxSettledShards-g.IntN(nodes), maxShards), 1)
	h.handoff, h.quiet, h.standbys = pick(g, 0, 0, 0, 0, 1, 3, 6), pick(g, 5, 5, 5, 10, 35), g.IntN(3)
	if nodes <= 4 && g.IntN(20) == 0 {
		h.quiet = 160
	}
	if k%largeEvery == largeEvery-1 {
		nodes, h.shards, h.rounds, h.quiet = []int{3, maxNodes - 3}[k/largeEvery%2], maxShards, 3, 3
	}
	g.drawLoad(k)
	g.drawCluster(nodes)
	h.steps = []step{{}}
	if h.rounds > 0 {
		g.imitateLeader()
		h.steps[0].events = []event{g.join(2), eventOf(3, pick(g, lab.Crash, lab.Drain), g.take())}
		return h
	}
	if nodes > 10 { // no node is far above the mean then
		h.steps = append(h.steps, step{events: []event{g.join(1)}})
	}
	for len(h.steps) < max(8-nodes/3, 3)-1 {
		h.steps = append(h.steps, g.drawStep())
	}
	h.steps = append(h.steps, g.drawLastStep(k))
	if k%4 == 1 { // the last step has brought no trouble
		h.steps = append(h.steps, g.editNames()...)
	}
	return h
}

// imitateLeader gives a history the inputs of a real leader, because those decide whether a strategy fits its limits.
func (g *generator) imitateLeader() {
	g.maxMoves, g.standbys = scheduler.LeavingTogether, protocol.MaxStandbys
	if g.load == nil || g.rate == 0 {
		g.load = &workload{preset: "skewed", entities: 5 * g.shards, seed: 1}
		g.rate = busyRate
	}
	for k := range g.nodes {
		g.nodes[k].like = new(sample.Node(k))
	}
}

// loadKind is a family of workloads.
type loadKind int

const (
	noLoad loadKind = iota // in half of these histories, nodes do not even report
	evenLoad
	zipfLoad
	idleShards
	skewedLoad
	skewedSizes
	hotShards
	loadKinds
)

func (g *generator) drawLoad(k int) {
	g.rate = pick(g, busyRate, busyRate, busyRate, busyRate/20, 100*busyRate)
	var w workload
	switch loadKind(k) % loadKinds {
	case noLoad:
		if k%2 == 0 {
			return
		}
		w.sizeMiB, g.rate = new(0.0), 0
	case evenLoad:
		w.preset = "uniform"
	case zipfLoad:
		w.preset = "zipf"
	case idleShards:
		w.sizeMiB, g.rate = pick(g, new(0.0), new(1e-9), nil), 0
	case skewedLoad:
		w.preset = "skewed"
	case skewedSizes:
		w.sizeSkew, w.sizeMiB = 2, pick(g, nil, new(largeMiB))
	case hotShards:
		w.hotShare, w.hotShards = pick(g, 0.4, 0.7, 0.9, 1), pick(g, 1, 2, 3, 6)
	}
	if g.shards > maxSettledShards {
		w.entities = 5 * g.shards // the default takes long to generate
	}
	w.seed = 1 + g.IntN(1000)
	g.load = &w
}

func (g *generator) drawCluster(nodes int) {
	g.zones = pick(g, []string{""}, []string{"z1", "z2", "z3"}, []string{"z1", "z2", "z3"}, []string{"z1", "z2"},
		[]string{"z1"}, []string{"z1", "z1", "z2", "z1", "z3"}, []string{"z1", "", "z2"})
	g.weights = pick(g, []int{100}, []int{100}, []int{100}, []int{100, 200}, []int{50, 100, 400}, []int{1600, 6400})
	if len(g.clusters) > 0 && (len(g.config) > 0 || g.IntN(2) == 0 || hasRolesOrTags(g.clusters) ||
		g.needsLabels && g.IntN(4) > 0) {
		g.examples = pick(g, g.clusters...)
	}
	g.spot = nodes > 2 && g.IntN(5) == 0
	if g.spot {
		g.rules = pick(g, rules{require: "!spot"}, rules{prefer: "!spot"}, rules{require: "atleast 1 (!spot)"})
	}
	g.start = pick(g, unallocated, unallocated, partly, inTurn, atRandom, onOneNode)
	if g.rounds > 0 {
		g.start = pick(g, unallocated, inTurn, atRandom)
	}
	g.maxMoves = pick(g, 1, 8, 1024, 1024, 1024, 1024, 1024, 1024)
	for range nodes {
		g.nodes = append(g.nodes, g.newNode())
	}
	if g.load != nil && g.IntN(8) == 0 { // another type lives on one node
		g.nodes[0].other = otherLoad{shards: 2 * g.shards, rate: int64(g.rate) * 500, work: int64(g.rate) * 50}
	}
}

// newNode returns a node that is up from now on. Its name may sort anywhere among the others.
func (g *generator) newNode() (n node) {
	k := len(g.names)
	if len(g.examples) > 0 {
		n = g.examples[k%len(g.examples)]
	}
	n.zone, n.weight = cmp.Or(n.zone, g.zones[k%len(g.zones)]), pick(g, g.weights...)
	if n.weight == 100 { // the default
		n.weight = 0
	}
	if g.spot && k%4 == 2 {
		n.tags = append(slices.Clone(n.tags), pluginapi.Tag{Key: "spot", Value: "true"})
	}
	for n.name == "" || g.names[n.name] {
		n.name = fmt.Sprint("n", 1+g.IntN(max(9, 2*k)))
	}
	g.names[n.name], g.up = true, append(g.up, n)
	return n
}

// hasRolesOrTags reports whether every node of some clusters has roles or tags. The strategy may then rely on them.
func hasRolesOrTags(clusters [][]node) bool {
	return !slices.ContainsFunc(slices.Concat(clusters...), func(n node) bool { return len(n.roles)+len(n.tags) == 0 })
}
