package search

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
)

const (
	maxNodes = 50
	// maxSettledShards limits the histories that are played until they settle. Larger ones only test the calls.
	maxSettledShards = 400
	// largeEvery is the distance between two such large histories.
	largeEvery = 32
	// wallClock is a time in 2027, in ms. It overflows 32 bits, as a real one does.
	wallClock = 1_800_000_000_000
)

// generator draws one history.
type generator struct {
	*rand.Rand
	*history
	maxShards int

	examples []table  // nodes of a scenario
	zones    []string // that nodes get in turn
	weights  []int
	spot     bool // some nodes have a tag that rules refer to

	names     map[string]bool
	up        []table          // the nodes that take shards after the steps so far
	endings   []func() []table // of the temporary conditions
	upgraded  bool
	resharded bool
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

// generate returns the history of a seed. Consecutive seeds cycle through the sizes and the loads.
func generate(seed uint64, p *profile, maxShards int) *history {
	r, k := rand.New(rand.NewPCG(seed, 0)), int(seed%math.MaxInt32)
	h := &history{profile: p, extras: table{}}
	g := &generator{Rand: r, history: h, maxShards: maxShards, names: map[string]bool{}}
	nodes := []int{3, 4, 2, 6, 12 + g.IntN(5), 5, 3, 7 + g.IntN(4), 4, 1, 3}[k%11]
	if k%22 == 10 {
		nodes = 20 + g.IntN(maxNodes-22)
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
		h.steps[0].events = []table{g.join(2), event(3, pick(g, "crash", "drain"), g.take())}
		return h
	}
	if nodes > 10 { // no node is far above the mean then
		h.steps = append(h.steps, step{events: []table{g.join(1)}})
	}
	for len(h.steps) < max(8-nodes/3, 3)-1 {
		h.steps = append(h.steps, g.drawStep())
	}
	h.steps = append(h.steps, g.drawLastStep(k))
	return h
}

// drawLastStep may return trouble after which the placement need not be even.
func (g *generator) drawLastStep(k int) step {
	switch {
	case k%4 == 0 && g.load != nil && len(g.up) > 1:
		return step{full: pick(g, g.up...)["name"]}
	case k%8 == 2 && len(g.up) > 2: // the leader is cut off, so the next one has no report from it
		events := []table{event(1, "unreachable", g.take()), {"round": 1, "kind": "elect"}}
		return step{events: append(events, event(2, pick(g, "crash", "drain", "leave"), g.take()))}
	}
	return g.drawStep()
}

func (g *generator) drawLoad(k int) {
	g.rate = pick(g, busyRate, busyRate, busyRate, busyRate/20, 100*busyRate)
	switch k % 7 {
	case 0:
		if k%2 == 0 {
			return
		}
		g.load, g.rate = table{"size_mib": 0}, 0
	case 1:
		g.load = table{"preset": "uniform"}
	case 2:
		g.load = table{"preset": "zipf"}
	case 3:
		g.load, g.rate = pick(g, table{"size_mib": 0}, table{"size_mib": 1e-9}, table{}), 0
	case 4:
		g.load = table{"preset": "skewed"}
	case 5:
		g.load = pick(g, table{"size_skew": 2}, table{"size_skew": 2, "size_mib": largeMiB})
	case 6:
		g.load = table{"hot_share": pick(g, 0.4, 0.7, 0.9, 1), "hot_shards": pick(g, 1, 2, 3, 6)}
		g.load["shift_every"] = 100_000
	}
	if g.shards > maxSettledShards {
		g.load["entities"] = 5 * g.shards // the default takes long to generate
	}
	g.load["seed"] = 1 + g.IntN(1000)
}

func (g *generator) drawCluster(nodes int) {
	g.zones = pick(g, []string{""}, []string{"z1", "z2", "z3"}, []string{"z1", "z2", "z3"}, []string{"z1", "z2"},
		[]string{"z1"}, []string{"z1", "z1", "z2", "z1", "z3"}, []string{"z1", "", "z2"})
	g.weights = pick(g, []int{100}, []int{100}, []int{100}, []int{100, 200}, []int{50, 100, 400}, []int{1600, 6400})
	if len(g.clusters) > 0 && (len(g.config) > 0 || g.IntN(2) == 0 || hasRolesOrTags(g.clusters)) {
		g.examples = pick(g, g.clusters...)
	}
	rule := table{}
	g.spot = nodes > 2 && g.IntN(5) == 0
	if g.spot {
		rule = pick(g, table{"require": "!spot"}, table{"prefer": []any{"!spot"}},
			table{"require": "atleast 1 (!spot)"})
	}
	g.extras, g.start = rule, pick(g, unallocated, unallocated, partly, inTurn, atRandom, onOneNode)
	if g.rounds > 0 {
		g.start = pick(g, unallocated, inTurn, atRandom)
	}
	g.extras["now"] = int64(wallClock)
	g.extras["limits"] = table{"moves": pick(g, 1, 8, 1024, 1024, 1024, 1024, 1024, 1024)}
	for range nodes {
		g.nodes = append(g.nodes, g.newNode())
	}
	if g.load != nil && g.IntN(8) == 0 { // another type lives on one node
		other := table{"shards": 2 * g.shards, "other_rate": int64(g.rate) * 500, "other_work": int64(g.rate) * 50}
		g.nodes[0] = with(g.nodes[0], table{"load": other})
	}
}

// newNode returns a node that is up from now on. Its name may sort anywhere among the others.
func (g *generator) newNode() table {
	k, node := len(g.names), table{}
	if zone := g.zones[k%len(g.zones)]; zone != "" {
		node["zone"] = zone
	}
	if len(g.examples) > 0 {
		node = with(node, g.examples[k%len(g.examples)])
	}
	if weight := pick(g, g.weights...); weight != 100 {
		node["weight"] = weight
	}
	if g.spot && k%4 == 2 {
		tags, _ := node["tags"].(table)
		node["tags"] = with(tags, table{"spot": "true"})
	}
	name, _ := node["name"].(string)
	for name == "" || g.names[name] {
		name = fmt.Sprint("n", 1+g.IntN(max(9, 2*k)))
	}
	node["name"], g.names[name], g.up = name, true, append(g.up, node)
	return node
}

func event(round int, kind string, node table) table {
	return table{"round": round, "kind": kind, "node": node["name"]}
}

func (g *generator) join(round int) table {
	node := g.newNode()
	if g.upgraded { // a drained node may still have an older one
		node = with(node, table{"version": "2"})
	}
	return with(without(node, "name"), event(round, "join", node))
}

// take returns a node that is no longer up from now on.
func (g *generator) take() table {
	k := g.IntN(len(g.up))
	node := g.up[k]
	g.up = slices.Delete(g.up, k, k+1)
	return node
}

// drawStep returns one thing that happens to real clusters. At least one node stays up.
//
// Many mistakes show only if the cluster changes during a temporary condition, or when that ends. So a third of the
// steps start such a condition, and later steps end it.
func (g *generator) drawStep() step {
	switch {
	case len(g.endings) > 0 && g.IntN(2) == 0:
		end := g.endings[0]
		g.endings = g.endings[1:]
		return step{events: end()}
	case len(g.endings) < 2 && len(g.up) > 1 && g.IntN(3) == 0:
		events := g.drawCondition()
		if g.IntN(2) == 0 {
			events = append(events, g.join(pick(g, 1, 2, 12)))
		}
		return step{events: events}
	case g.rate > 0 && g.load != nil && g.IntN(7) == 0:
		return step{shift: 1}
	}
	return step{events: g.drawChange()}
}

// drawCondition starts a temporary condition.
func (g *generator) drawCondition() []table {
	kind := pick(g, "drain", "drain", "unreachable", "away", "crash", "pin", "pin", "join", "join")
	if kind == "pin" {
		g.endings = append(g.endings, func() []table { return []table{{"round": 1, "kind": "unpin"}} })
		shards := slices.Sorted(slices.Values(g.Perm(g.shards)[:max(g.shards/pick(g, 1, 2, 2, 3, 8), 1)]))
		return []table{with(event(1, kind, pick(g, g.up...)), table{"shards": list(shards)})}
	}
	if kind == "join" { // it is empty, and cannot take shards yet
		e := with(g.join(1), table{"state": pick(g, "joining", "unreachable")})
		last := len(g.up) - 1
		g.returnLater(g.up[last], false)
		g.up = g.up[:last]
		return []table{e}
	}
	node := g.take()
	g.returnLater(node, kind == "crash")
	return []table{event(1, kind, node)}
}

func (g *generator) returnLater(node table, empty bool) {
	g.endings = append(g.endings, func() []table {
		g.up = append(g.up, node)
		back := []table{event(1, "up", node)}
		if empty {
			back[0] = with(without(node, "name"), event(1, "join", node))
		}
		if g.upgraded {
			back = append(back, upgrade(1, node))
		}
		return back
	})
}

func upgrade(round int, node table) table {
	return with(event(round, "upgrade", node), table{"version": "2"})
}

// drawChange returns a lasting change, or one that is over within its step.
func (g *generator) drawChange() (events []table) {
	node, several := pick(g, g.up...), len(g.up) > 1
	inZone := func(other table) bool { return other["zone"] == node["zone"] }
	elsewhere := slices.DeleteFunc(slices.Clone(g.up), inZone)
	switch kind := g.IntN(16); {
	case kind <= 2 && several:
		return []table{event(1, pick(g, "crash", "leave"), g.take())}
	case kind == 3: // a replacement
		return []table{event(1, pick(g, "crash", "leave"), g.take()), g.join(1)}
	case kind == 4:
		return []table{event(1, "away", node), event(pick(g, 3, 25), "up", node)}
	case kind == 5 && len(g.up) <= 8 && !g.upgraded:
		g.upgraded = true
		for k, n := range g.up {
			events = append(events, event(3*k+1, "away", n), upgrade(3*k+1, n), event(3*k+2, "up", n))
		}
		return append(events, g.join(2))
	case kind == 6 && node["zone"] != nil && len(elsewhere) > 0:
		for _, n := range g.up {
			if inZone(n) {
				events = append(events, event(1, "crash", n))
			}
		}
		g.up = elsewhere
		return events
	case kind == 7:
		return []table{{"round": 1, "kind": "elect"}}
	case kind == 8 && !g.resharded && 2*g.shards <= min(g.maxShards, maxSettledShards):
		g.resharded = true
		return []table{{"round": 1, "kind": "reshard"}}
	case kind == 9:
		return []table{with(event(1, "weigh", node), table{"weight": g.weights[0] * pick(g, 1, 6, 16) / 4})}
	case kind == 10: // these three interrupt the moves of a join
		return []table{g.join(1), event(2, pick(g, "crash", "leave"), g.take())}
	case kind == 11:
		return []table{g.join(1), g.join(pick(g, 1, 2))}
	case kind == 12:
		return []table{g.join(1), {"round": 2, "kind": "elect"}}
	case kind == 13 && len(g.up) > 2:
		return []table{event(1, "leave", g.take()), event(1, "leave", g.take())}
	}
	return []table{g.join(1)}
}

// hasRolesOrTags reports whether every node of some clusters has roles or tags. The strategy may then rely on them.
func hasRolesOrTags(clusters [][]table) bool {
	return !slices.ContainsFunc(slices.Concat(clusters...), func(n table) bool {
		return n["roles"] == nil && n["tags"] == nil
	})
}
