package balanced

import (
	"math"

	"github.com/droverhq/drover/pluginapi"
)

const (
	// marginPart is the part of the tolerance that a move must gain for each unit of load that it carries.
	marginPart = 0.5
	// doubtDeviations is how many standard deviations of noise a gain must exceed. It is high, because the search
	// picks the luckiest of many shards.
	doubtDeviations = 6
	// With smoothed rates, it is higher for the move that ends a quiet time, and lower for those that follow it.
	calmDeviations, alertDeviations = 12, 2
	// The costs of a move, where 1 is that of copying an average shard. Even an empty one pauses for its handoff.
	handoffCost = 1.0
	standbyCost = handoffCost / 16
	// A shard that has just moved costs restCost times more, which fades over restSeconds.
	restCost, restSeconds = 7, 300
	// negligiblePart is the part of the tolerance below which a shard's load needs no room.
	negligiblePart = 0.05
	// partners is how many nodes are tried as the other end of a move.
	partners = 5
	// From wideNodes on, looking at all nodes costs as much as many moves. So a task keeps widePartners, and each move
	// tries those of them that are then the farthest.
	wideNodes, widePartners = 256, 20
)

// search is a rebalance in progress.
type search struct {
	*cluster
	moves  []pluginapi.Move
	moved  bitset
	limit  int
	fuel   int     // an estimate of what is left
	lasted float64 // seconds since the traffic changed; see payback.go
	kept   bool    // some shards are excluded because they have moved; see baseline.go
	unpaid bool    // a move was refused because its gain may not outlast its cost

	independent bool // no move may depend on another; see skipped.go
}

// task is a deviation to correct: a node that has too much of a resource, or too little.
type task struct {
	in       layer
	node     *node
	resource resource
	over     bool
}

// option is a possible move.
type option struct {
	shard    uint32
	from, to int     // node indices
	score    float64 // gain for its cost; 0 if there is no move
}

func rebalance(s *pluginapi.Snapshot, set settings, m *memo) pluginapi.Plan {
	c := newCluster(s, set, m, nil)
	if n := c.unreported(); n != nil {
		return pluginapi.Plan{Reason: "waiting for the first load report of " + c.name(n)}
	}
	if c.blind {
		return pluginapi.Plan{Reason: "waiting for the nodes to report " + set.metric}
	}
	r := search{cluster: c, limit: s.MoveLimit(c.placement.Homed, set.limits), fuel: c.searchFuel(),
		lasted: c.lastedFor(), moved: make(bitset, (len(s.Owners)+63)/64)}
	if r.limit == 0 {
		return pluginapi.Plan{Reason: "no move is allowed"}
	}
	defer r.recordMoves()
	reason := r.relieve()
	if reason == "" && r.unconfirmed && r.movedWithin(gaugeSeconds) {
		reason = waitingForGauges
	}
	if reason == "" {
		reason = r.separate()
	}
	if reason != "" {
		return pluginapi.Plan{Moves: r.moves, Reason: reason}
	}
	r.noteSkipped()
	r.keepMoved()
	worst, found := r.nextTask(whole)
	state := c.balancedText()
	if found {
		state = c.taskText(worst)
	}
	// Large shards come first: where they end up decides which small ones have to move.
	spare := r.fuel / 2
	r.fuel -= spare
	r.run(bulky)
	// Moves of small shards would be final, so in a sparse type they wait until the large ones are placed.
	unfinished := r.sparse && r.fuel <= 0 && len(r.moves) > 0
	if r.fuel += spare; unfinished {
		r.run(bulky)
	}
	r.run(whole)
	r.releaseStranded()
	if len(r.moves) == 0 {
		r.makeHeadroom()
	}
	switch {
	case !found && len(r.moves) > 0:
		state = r.moves[0].Reason
	case found && len(r.moves) == 0 && r.unpaid:
		state += ", but that has not lasted long enough to be worth a copy"
	case found && len(r.moves) == 0:
		state += ", but no move that is allowed would help enough"
	}
	return pluginapi.Plan{Moves: r.moves, Reason: state + c.asideText()}
}

// unreported returns a node with shards that a new leader has not yet heard from. To take its load for average, or all
// loads for zero, would undo the balance. Only a coordinator gives Load.Shards, so other inputs need no reports.
func (c *cluster) unreported() *node {
	for _, n := range c.nodes {
		l, t := &c.s.Nodes[n.index].Load, &c.tally[n.index]
		if l.Shards.Known && !l.Rate.Known && t.shards > 0 && (c.s.Load.Rate == nil || t.unknownRate == t.shards) {
			return n
		}
	}
	return nil
}

func (r *search) done() bool { return len(r.moves) >= r.limit || r.fuel <= 0 }

// run corrects the worst deviation of a layer, again and again, until none is left that it can correct.
func (r *search) run(in layer) {
	for before := -1; before < len(r.moves); {
		before = len(r.moves)
		for _, n := range r.nodes {
			n.stuck = false
		}
		for !r.done() {
			t, found := r.nextTask(in)
			if !found {
				break
			}
			t.node.stuck = !r.work(t)
		}
	}
}

// nextTask finds the worst deviation. This is the hysteresis: a node becomes active outside its slack, and stays so
// until it is within its goal, which is much closer to its share. With smoothed rates, the first move makes all nodes
// active, so that none is left at the edge of its slack.
func (r *search) nextTask(in layer) (t task, found bool) {
	r.fuel -= len(r.nodes) * fuelToRank
	worst := 0.0
	for _, n := range r.nodes {
		if n.stuck || in == bulky && n.penalty[bulky] == 0 {
			continue
		}
		for res := range resources {
			e := n.excess[in][res]
			if math.Abs(e) <= n.goal[res] {
				continue
			}
			urgency := e / n.weight
			if e < 0 {
				urgency /= -2 // an overloaded node slows its users down, an underloaded one does not
			}
			if urgency > worst && r.open(task{in, n, res, e > 0}) {
				t, worst = task{in, n, res, e > 0}, urgency
			}
		}
	}
	if worst > 0 && in == whole {
		t.node.active = true
	}
	return t, worst > 0
}

// open reports whether a task still needs work.
func (r *search) open(t task) bool {
	n := t.node
	e, slack := n.excess[t.in][t.resource], n.slack[t.resource]
	switch {
	case n.active || r.smoothed && len(r.moves) > 0 && t.in == whole && !r.trend.unsettled:
		slack = n.goal[t.resource]
	case n.doubted && t.resource == traffic:
		return false
	}
	if t.over {
		return e > slack
	}
	return t.in == whole && n.room >= 0 && -e > slack
}

// work makes moves for a task, and reports whether it made any. In a large cluster it makes several, to spread the
// cost of looking at all nodes.
func (r *search) work(t task) bool {
	var buffer [widePartners]int
	var pool []*node
	var others []int
	if len(r.nodes) < wideNodes {
		others = r.partnersFor(t, r.nodes, buffer[:0:partners])
	} else {
		for _, index := range r.partnersFor(t, r.nodes, buffer[:0]) {
			pool = append(pool, r.byIndex[index])
		}
	}
	before := len(r.moves)
	for range 1 + len(r.nodes)/6 {
		if pool != nil {
			others = r.partnersFor(t, pool, buffer[:0:partners])
		}
		best := r.bestMove(t, others)
		if best.score == 0 {
			break
		}
		r.apply(best, r.taskText(t))
		if r.done() || !r.open(t) {
			break
		}
	}
	return len(r.moves) > before || r.exchange(t, others)
}

// partnersFor fills a list to its capacity with the indices of those nodes that are farthest from the task's node, the
// farthest first.
func (r *search) partnersFor(t task, nodes []*node, list []int) []int {
	r.fuel -= len(nodes) * fuelToCompare
	arriving := 0.0
	if t.in == bulky { // an empty node may still be too small
		arriving = r.peak(t.resource, t.node) * r.unit[t.resource]
	}
	var keys [widePartners]float64
	for _, n := range nodes {
		key := (n.excess[t.in][t.resource] + float64(arriving)) / n.weight
		if !t.over {
			key = -key
		}
		if len(list) == cap(list) && key >= keys[len(list)-1] {
			continue
		}
		if n == t.node || t.over && n.room < 0 || !t.over && (key >= 0 || len(n.shards[whole]) == 0) {
			continue
		}
		if len(list) < cap(list) {
			list = append(list, n.index)
		}
		i := len(list) - 1
		for ; i > 0 && key < keys[i-1]; i-- {
			list[i], keys[i] = list[i-1], keys[i-1]
		}
		list[i], keys[i] = n.index, key
		if cap(list) > partners {
			r.fuel -= (len(list) - i) * fuelToInsert
		}
	}
	return list
}

// bestMove returns the best move that it finds between the task's node and the others.
func (r *search) bestMove(t task, others []int) (best option) {
	if len(others) == 0 {
		return best
	}
	step := r.stepFuel()
	if t.over {
		r.try(&best, t, t.node, others, step)
		return best
	}
	for _, from := range others {
		r.try(&best, t, r.byIndex[from], []int{t.node.index}, step/len(others))
	}
	return best
}

// try improves best with the next shards of a node, for about so much fuel.
func (r *search) try(best *option, t task, from *node, targets []int, fuel int) {
	var p piece
	r.fuel -= fuelToSkip
	in, end := t.in, r.fuel-fuel
	for left := len(from.shards[in]); left > 0 && r.fuel > end; left-- {
		l := &p.load[in]
		if !r.draw(&p, from, in) || l[t.resource] == 0 || p.hot && in == whole {
			continue
		}
		relief, margin := from.penalty[in]-from.penaltyWith(in, l, -1), 0.0
		if in == whole { // in the bulky layer, relieves has the margin
			margin = r.margin(l)
		}
		for _, to := range targets {
			r.consider(best, t, &p, from, r.byIndex[to], relief, margin)
		}
		for _, index := range &p.standbys {
			if !t.over || index == pluginapi.NoOwner {
				break
			}
			if to := r.byIndex[index]; to != nil && to != from {
				r.consider(best, t, &p, from, to, relief, margin)
			}
		}
	}
}

// draw fills p in for a node's next shard. If that may not move, it drops the shard from the list and returns false.
// The list must not be empty.
func (r *search) draw(p *piece, n *node, in layer) bool {
	shards := n.shards[in]
	i := n.next[in] % len(shards)
	if r.moved.has(shards[i]) || !r.movable(shards[i]) {
		shards[i] = shards[len(shards)-1]
		n.shards[in] = n.shards[in][:len(shards)-1]
		n.next[in], r.fuel = i, r.fuel-fuelToSkip
		return false
	}
	n.next[in], r.fuel = i+1, r.fuel-fuelToWeigh
	r.weigh(p, shards[i])
	return true
}

// margin returns what moving a load must gain, so that noise does not move it back. Every shard counts as at least a
// tenth of an average one, which spares those that carry nothing.
func (r *search) margin(l *load) float64 {
	return float64(marginPart * r.tolerance * (l[traffic] + l[storage] + l[count] + 0.1/(r.level[count]+1)))
}

// doubt returns how much of a move's gain can be noise in the shard's figures. That matters on a node where the penalty
// is steep.
func (r *search) doubt(p *piece, from, to *node) float64 {
	r.fuel -= fuelToDoubt
	l, steep := &p.load[whole], from.steep(traffic)+to.steep(traffic)
	if !r.smoothed {
		deviation := math.Sqrt((l[traffic] + r.unit[traffic]) * r.unit[traffic])
		return float64(2 * steepness * steep * doubtDeviations * deviation)
	}
	deviations := float64(calmDeviations)
	if r.alert || r.settling || len(r.moves) > 0 {
		deviations = alertDeviations
	}
	ofRate := float64(steep * r.deviation(r.trend.variance(), l[traffic]*r.unit[traffic]))
	ofSize := float64((from.steep(storage) + to.steep(storage)) * sizeNoise * l[storage])
	return float64(2 * steepness * deviations * (ofRate + ofSize))
}

// steep returns how far the node is into the steep part of its penalty.
func (n *node) steep(res resource) float64 {
	e := n.excess[whole][res]
	return (positive(e-n.knee[whole]) + positive(n.floor-e)) / n.weight
}

// cost returns the cost of moving a shard to a node.
func (r *search) cost(p *piece, to *node) float64 {
	cost := standbyCost
	if !p.standbys.on(to.index) {
		cost = handoffCost + p.bytes/float64(r.meanBytes+1)
	}
	cost += r.disruption(p.shard)
	if r.age != nil && r.age[p.shard] < restSeconds {
		cost *= 1 + float64(restCost*float64(restSeconds-r.age[p.shard])/restSeconds)
	}
	return float64(cost)
}

// fits reports whether the node's disk has room for a shard.
func (n *node) fits(p *piece) bool {
	return p.bytes <= n.room || p.standbys.on(n.index) && n.room >= 0
}

// hasRoom is fits for an optional move. A shard may fill a disk only if the node stays within its shares. A full node
// no longer lacks anything, so it would give the excess back, have room again, and so on for ever.
func (c *cluster) hasRoom(n *node, p *piece) bool {
	const spare = 2 // average shards; below one it counts as full, and sizes are noisy
	if n.room-p.bytes >= float64(spare*float64(c.meanBytes)) || p.standbys.on(n.index) {
		return n.fits(p)
	}
	e, l := &n.excess[whole], &p.load[whole]
	return n.fits(p) && max(e[traffic]+l[traffic], e[storage]+l[storage], e[count]+l[count]) <= 0
}

// accepts reports whether a node may take a shard in the whole layer. It refuses a large one that adds to its bulky
// overload, because the next call would move a large shard again. In a sparse type it also refuses a small one that it
// could not make room for.
func (c *cluster) accepts(n *node, p *piece) bool {
	if n.overloadedByPins { // it has no excess, and so would look as good as any node
		return false
	}
	if p.large {
		return c.hasRoom(n, p) && n.penaltyWith(bulky, &p.load[bulky], 1) <= n.penalty[bulky]
	}
	for i := 0; c.sparse && i < len(measured); i++ {
		l, tolerance := p.load[whole][measured[i]], c.tolerance*n.weight
		if l > negligiblePart*tolerance && n.excess[bulky][measured[i]]+l > tolerance {
			return false
		}
	}
	return c.hasRoom(n, p)
}

// consider replaces best if moving p is allowed and gains more for its cost. relief is what the source gains.
func (r *search) consider(best *option, t task, p *piece, from, to *node, relief, margin float64) {
	r.fuel -= fuelToConsider
	gain := relief + to.penalty[t.in] - to.penaltyWith(t.in, &p.load[t.in], 1)
	if gain <= margin {
		return
	}
	cost, carried := r.cost(p, to), p.load[whole][t.resource]
	if t.in == bulky { // the target will have to give away small shards in turn
		cost += float64(carried * r.level[count] * handoffCost)
	} else if to.excess[whole][t.resource]+carried > to.knee[whole] && gain <= steepness*r.tolerance*carried {
		return // both ends are overloaded, and there noise alone gains more than the margin
	}
	if gain/cost <= best.score {
		return
	}
	if t.in == whole && gain <= margin+r.doubt(p, from, to) {
		return
	}
	if r.independent && (from.took || to.gave) {
		return
	}
	if t.resource == traffic && !r.pays(p, from, to) {
		return
	}
	if t.in == whole && r.accepts(to, p) || t.in == bulky && r.hasRoom(to, p) && r.relieves(t.resource, p, from, to) {
		*best = option{p.shard, from.index, to.index, gain / cost}
	}
}

// relieves reports whether moving a large shard lowers its source noticeably, and leaves its target clearly below
// where the source was.
func (r *search) relieves(res resource, p *piece, from, to *node) bool {
	before := (from.excess[bulky][res] + float64(from.share[res]*r.unit[res])) / from.weight
	after := (to.excess[bulky][res] + float64(to.share[res]*r.unit[res]) + p.load[bulky][res]) / to.weight
	margin := float64(marginPart * r.tolerance)
	return p.load[bulky][res] > margin*from.weight && after*(1+margin) < before
}

func (r *search) apply(o option, reason string) {
	var p piece
	r.weigh(&p, o.shard)
	from, to := r.byIndex[o.from], r.byIndex[o.to]
	r.record(&p, to, reason)
	from.gave, to.took = true, true
	from.add(&p, -1)
	to.add(&p, 1)
	if r.sparse {
		to.fix(&p)
	}
}

// record adds a move to the plan.
func (r *search) record(p *piece, to *node, reason string) {
	if p.standbys.on(to.index) {
		reason += "; the standby takes over"
	}
	r.moves = append(r.moves, pluginapi.Move{Shard: p.shard, Target: to.index, Reason: reason})
	r.moved.set(p.shard)
	r.fuel -= fuelToMove
	to.room -= r.copied(p.shard, to)
}
