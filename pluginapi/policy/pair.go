package policy

import (
	"math"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// Near a limit, no single move may help. A pair of moves then can: shard x goes from node a to node b, which has no
// room, and shard y leaves b for node c. That is an exchange if c is a, and otherwise a chain. This file finds pairs,
// and reservation.go carries them out.

const (
	// A node offers so many shards. Once a pair helps, a node is compared with only so many partners.
	mostOffers, enoughPartners = 32, 8
	// Comparing so many pairs counts as one step.
	pairsPerStep = 4
	// An exchange that stops a shard or exceeds a limit must gain so many times as much as one that does neither.
	disruption = 4
	// A call tries to make room for so many shards without an owner.
	mostUnowned = 8
	// Small gains would send the same shards from node to node. So except for a rule, a pair may move a shard that
	// has just moved only once more, and only one of so many such shards.
	movesPerRepeat = 4
	// There are so many possible pairs that noise keeps making one look useful. So after this many calls without a
	// move, a placement counts as settled, and the next pair must gain twice as much. So many single moves in one plan
	// are no noise, and unsettle it too.
	settledCalls, unsettlingMoves = 10, 3
)

// An offer is a shard that could leave its node.
type offer struct {
	shard, broken uint32 // the rules that it breaks there
	part          [maxLoads]float64
	amount        [maxLoads]int64
	moves         uint8 // among the last ones
	searched      bool
	alternative   int // once it is searched, the best other node with room for it
}

// order says how a pair is carried out.
type order int

const (
	yFirst order = iota
	xFirst
	release // both stop before either starts
)

type pair struct {
	x, y    *offer
	a, b, c int // a is NoTarget if x has no owner
	order   order
	price   uint64
	gain    cost
}

// pairing is the search for pairs. It follows a search without a single move.
type pairing struct {
	*search
	offers     [][]offer // by node
	engaged    []bool    // by node; each is in one pair at a time
	means      [][maxLoads]float64
	noise      float64 // the part by which a balanced figure may be off
	settled    bool    // the next pair has to clear higher thresholds
	mayDisrupt bool
	found      pair
}

// findPairs returns the first moves of some pairs, and reserves the nodes for the second.
func (t *search) findPairs(most int) (moves []pluginapi.Move) {
	if t.steps < len(t.tree) {
		return nil
	}
	e := pairing{search: t, offers: make([][]offer, len(t.fails)), engaged: make([]bool, len(t.fails))}
	e.noise, e.means = t.margin(t.measured)/2, t.meanLevels()
	if t.memo.quietCalls == settledCalls {
		e.noise, e.settled = 2*e.noise, true
	}
	for _, r := range t.memo.reservations {
		if owner := t.s.Owners[r.shard]; owner != none {
			e.engaged[owner], e.engaged[r.to] = true, true
		}
	}
	e.reopen()
	unowned, spent := e.unowned(), uint64(0)
	for len(moves) < most && len(t.memo.reservations)+2 <= mostReservations && t.affordable > 0 && t.steps > 0 {
		e.found = pair{}
		e.mayDisrupt = !t.s.Stoppable || most-len(moves) >= 2 && t.s.Now >= t.memo.pausedUntil
		switch a := t.tree[1].node; {
		case len(unowned) > 0:
			e.findPair(pluginapi.NoTarget, unowned[:1])
			unowned = unowned[1:]
		case t.tree[1].priority == cost{}:
			return moves
		default:
			if !e.engaged[a] && !t.unknown[a] && e.needsPair(a) {
				e.findPair(a, e.offersOf(a))
			}
			t.first[a] = none
			t.update(a)
		}
		if e.found.x == nil {
			continue
		}
		moves, spent = e.begin(moves), spent+e.found.price
		if t.Budget > 0 {
			t.affordable = t.Budget - min(spent, t.Budget)
		}
	}
	return moves
}

// reopen lets the nodes give again that had no single move.
func (e *pairing) reopen() {
	e.broken = e.everBroken
	for _, n := range e.s.Candidates {
		if e.first[n] == none {
			e.first[n] = e.exhausted[n]
		}
		e.exhausted[n] = e.first[n]
		e.measure(n)
	}
	for i := len(e.tree)/2 - 1; i > 0; i-- {
		e.merge(i)
	}
	e.steps -= len(e.tree) / 2
}

// needsPair reports whether a node has a breach, or is above its share by more than the tolerance.
func (e *pairing) needsPair(n int) bool {
	return e.isAbove(n, 2*e.noise) || e.broken[n] != 0 || e.limitToRelieve(n) >= 0
}

// limitToRelieve is worstLimit, but ignores an excess that is likely to be noise in a settled placement, and one within
// the tolerance if the nodes together cannot meet the limit.
func (e *pairing) limitToRelieve(n int) int {
	r := e.worstLimit(n)
	if r < 0 {
		return r
	}
	c := &e.limits[r]
	if excess := (c.fill(n) - 1) / e.margin(c.measured); e.settled && excess < 0.25 || c.meanFill > 1 && excess < 1 {
		return -1
	}
	return r
}

// isAbove reports whether a node exceeds its share of some load by more than a part.
func (e *pairing) isAbove(n int, part float64) bool {
	for r := range e.loads {
		if e.tree[e.leaf[n]].level[r] > e.means[e.tier[n]][r]*(1+part) {
			return true
		}
	}
	return false
}

func (e *pairing) isSkipped(shard uint32) bool {
	return slices.ContainsFunc(e.memo.skipped, func(k skip) bool { return k.shard == shard })
}

// unowned returns some shards that wait for an owner because no permitted node has room. If shards are not stoppable,
// one without an owner may just be unused.
func (e *pairing) unowned() (offers []offer) {
	if !e.s.Stoppable || e.special == nil && e.hard == 0 || e.p.Homed >= len(e.at) ||
		len(e.memo.reservations) >= mostReservations/2 {
		return nil
	}
	shard := uint32(e.s.Seed % uint64(len(e.at)))
	for left, tried := len(e.at), 0; left > 0 && tried < mostUnowned; left-- {
		if shard == 0 {
			shard = uint32(len(e.at))
		}
		shard--
		if e.at[shard] != none || e.hard == 0 && e.special[shard] < required || !e.p.Movable(shard) {
			continue
		}
		o := e.newOffer(shard, required)
		e.worst, e.peers, tried = 0, 0, tried+1
		if e.find(cost{breach: overLimit}) == pluginapi.NoTarget && !e.isSkipped(shard) {
			offers = append(offers, o)
		}
	}
	return offers
}

func (e *pairing) newOffer(shard, broken uint32) offer {
	e.selectShard(shard)
	o := offer{shard: shard, broken: broken, part: e.part, moves: e.moves[shard]}
	for r := range e.limits {
		o.amount[r] = max(e.amount[r], 0)
	}
	return o
}

// offersOf returns the first shards of a node's list. Up to half of the places are for later ones with a breach.
func (e *pairing) offersOf(n int) []offer {
	if e.offers[n] != nil {
		return e.offers[n]
	}
	offers, seen, late := make([]offer, 0, min(e.p.Counts[n], mostOffers)), 0, 0
	over := e.tree[e.leaf[n]].priority.breach&overLimit != 0
	for shard := e.exhausted[n]; shard != none && seen < mostShards; shard, seen = e.next[shard], seen+1 {
		full := len(offers) == mostOffers
		if full && (late == mostOffers/2 || !over && e.broken[n]&^e.common == 0) {
			break
		}
		switch broken := e.brokenRules(shard, n); {
		case full && broken&^e.common == 0 && (!over || !e.hasOwnLimit(shard)) || e.isSkipped(shard):
		case full:
			offers[mostOffers-1-late], late = e.newOffer(shard, broken), late+1
		default:
			offers = append(offers, e.newOffer(shard, broken))
		}
	}
	e.offers[n], e.steps = offers, e.steps-seen*(1+len(e.memo.skipped)/16)/sizesPerStep
	return offers
}

// findPair compares some shards with those of other nodes in turn. It uses at most a quarter of the remaining steps.
func (e *pairing) findPair(a int, mine []offer) {
	candidates, reserved, compared := e.s.Candidates, e.steps-e.steps/4, 0
	start := int((e.s.Seed + uint64(e.steps)) % uint64(len(candidates)))
	for k := 0; k < len(candidates) && e.steps > reserved && (compared < enoughPartners || e.found.x == nil); k++ {
		b := candidates[(start+k)%len(candidates)]
		e.steps--
		if b == a || e.engaged[b] || e.unknown[b] || e.worstLimit(b) >= 0 {
			continue
		}
		compared += int(bit(e.compareNodes(a, b, mine)))
	}
}

// room returns how much more a node may hold after an exchange. It may use its reserve up to the other node's fill,
// or half of the way there if that node is over the limit. If all nodes are into their reserves, it may also pass the
// mean fill a little, or only shards of the same size could change places.
func (e *pairing) room(c *column, n, other int) int64 {
	fill := c.fill(other)
	if fill > 1 {
		fill = min((fill+c.fill(n))/2, 1)
	}
	if slack := e.margin(c.measured) / 6; fill < c.meanFill+slack && c.meanFill+slack < 1-slack/2 {
		fill = c.meanFill + slack
	}
	return max(e.free(c, n), min(int64(fill*float64(c.most[n])), c.most[n])-c.used[n]-c.leaving[n], 0)
}

// compareNodes improves the pair that has been found by those with a shard of b, and reports whether it has tried any.
func (e *pairing) compareNodes(a, b int, mine []offer) (tried bool) {
	var free, roomA, roomB [maxLoads]int64
	limits, worst, cooler := len(e.limits), -1, false
	if a != pluginapi.NoTarget {
		worst = e.limitToRelieve(a)
		for r := range e.loads {
			cooler = cooler || e.tree[e.leaf[b]].level[r]*(1+2*e.noise) < e.tree[e.leaf[a]].level[r]
		}
		if !cooler && worst < 0 && e.broken[a]&^e.fails[b] == 0 {
			return false
		}
	}
	for r := range limits {
		c := &e.limits[r]
		free[r] = e.free(c, b)
		if a != pluginapi.NoTarget {
			roomA[r], roomB[r] = e.room(c, a, b), e.room(c, b, a)
		}
	}
	for i := range mine {
		x, blocked := &mine[i], false
		for r := range limits {
			blocked = blocked || x.amount[r] > free[r]
		}
		broken := e.brokenRules(x.shard, b)
		e.steps -= 1 - min(i%pairsPerStep, 1)
		if !blocked || broken > x.broken || broken >= required || broken == x.broken && worst < 0 && !cooler {
			continue
		}
		theirs := e.offersOf(b)
		tried, e.steps = true, e.steps-1-len(theirs)/pairsPerStep
		for j := range theirs {
			y, exchanges, chains := &theirs[j], a != pluginapi.NoTarget, true
			for r := range limits {
				net := x.amount[r] - y.amount[r]
				exchanges, chains = exchanges && net <= roomB[r] && -net <= roomA[r], chains && net <= free[r]
			}
			if exchanges && e.brokenRules(y.shard, a) <= min(y.broken, required-1) {
				e.weigh(x, y, a, b, a, x.broken-broken, worst)
			}
			if !chains || y.searched && y.alternative == pluginapi.NoTarget {
				continue
			}
			e.findAlternative(y, b)
			if y.alternative != pluginapi.NoTarget && y.alternative != a {
				e.weigh(x, y, a, b, y.alternative, x.broken-broken, worst)
			}
		}
	}
	return tried
}

// findAlternative finds the best other node that has room for a shard of b, and where it breaks no more rules.
func (e *pairing) findAlternative(y *offer, b int) {
	if y.searched && !e.engaged[y.alternative] {
		return
	}
	leaf := &e.tree[e.leaf[b]]
	e.selectShard(y.shard)
	e.worst, e.peers, leaf.fails = 0, 0, leaf.fails|closed
	y.searched, y.alternative = true, e.find(cost{breach: min(y.broken+1, overLimit)})
	leaf.fails = e.fails[b]
	if y.alternative != pluginapi.NoTarget && e.engaged[y.alternative] {
		y.alternative = pluginapi.NoTarget
	}
}

// atLeast returns the least that w·(p-q) can be, if w is off by doubt, and p and q by the noise.
func (e *pairing) atLeast(w, doubt, p, q float64) float64 {
	gap, blur := p-q, float64(e.noise*(p+q))
	if w < 0 {
		w, gap = -w, -gap
	}
	if w < doubt {
		return float64(-(w + doubt) * (math.Abs(gap) + blur))
	}
	return float64(w*(gap-blur)) - float64(doubt*math.Abs(gap-blur))
}

// balanceGain returns what a pair gains in balance in spite of noise. With one load, a gain is the fall in the highest
// level of its nodes.
func (e *pairing) balanceGain(x, y *offer, a, b, c int) (gain float64) {
	atB, atC := &e.tree[e.leaf[b]], &e.tree[e.leaf[c]]
	atA, fall := atB, 0.0
	if a != pluginapi.NoTarget {
		atA = &e.tree[e.leaf[a]]
	}
	for r := range e.loads {
		px, py := x.part[r], y.part[r]
		levelB, levelC := atB.level[r]+(px-py)/atB.share[r], atC.level[r]+py/atC.share[r]
		if c == a {
			gain += e.atLeast(px-py, float64(e.noise*(px+py)), levelC, atB.level[r]+px/atB.share[r])
			fall = (px - py) / atA.share[r]
		} else {
			gain += e.atLeast(px, float64(e.noise*px), atA.level[r], levelB) +
				e.atLeast(py, float64(e.noise*py), atB.level[r], levelC)
			fall = px / atA.share[r]
			if atA.level[r]-levelC < fall {
				fall = atA.level[r] - levelC
			}
		}
		if atA.level[r]-levelB < fall {
			fall = atA.level[r] - levelB
		}
	}
	if gain > 0 && len(e.loads) == 1 {
		return fall
	}
	return gain
}

// weigh keeps a pair if it is the best so far. mends is by how much it lessens the broken rules of x, and worst the
// limit that a is over.
func (e *pairing) weigh(x, y *offer, a, b, c int, mends uint32, worst int) {
	e.steps -= 1 + len(e.loads)
	gain := cost{breach: mends, load: e.balanceGain(x, y, a, b, c)}
	if worst >= 0 {
		l, back := &e.limits[worst], y.amount[worst]
		if c != a {
			back = 0
		}
		net, excess := x.amount[worst]-back, l.used[a]-l.most[a]
		if float64(net) > e.margin(l.measured)*float64(back) && net >= min(excess, l.mean/4) {
			relief := float64(min(net, excess)) / l.divisor(a)
			gain = cost{breach: max(mends, overLimit), load: relief + float64(gain.load*tieBreak)}
		}
	}
	if !e.found.gain.less(gain) || gain.breach == 0 && gain.load <= 0 {
		return
	}
	p := pair{x: x, y: y, a: a, b: b, c: c, price: e.priceOf(x, b) + e.priceOf(y, c), gain: gain}
	repeats := uint64(x.moves + y.moves)
	if repeats > 0 && mends == 0 && (int(repeats) > e.repeats || max(x.moves, y.moves) > 1) &&
		!e.isUrgent(a, worst, gain) {
		return
	}
	factor := float64(p.price*(1+repeats)) / 2
	e.steps -= 1 + len(e.limits)
	switch {
	case c != a:
	case e.exceeds(x.shard, b) == 0:
		p.order = xFirst
	case e.exceeds(y.shard, a) != 0:
		factor *= disruption
		p.order = e.disruptiveOrder(&p)
	}
	p.gain.load = gain.load / factor
	if gain.load < 0 {
		p.gain.load = gain.load * factor
	}
	if p.order >= 0 && e.found.gain.less(p.gain) && p.price <= e.affordable {
		e.found = p
	}
}

// isUrgent reports whether a settled placement has a node so far from its goal that a pair may repeat any move.
func (e *pairing) isUrgent(a, worst int, gain cost) bool {
	return e.settled && (gain.breach != 0 && worst >= 0 || e.isAbove(a, unevenLevel-1))
}

// disruptiveOrder returns how two shards change places although neither fits first, or -1 if they must not. Shards that
// may be stopped are released. Otherwise one node exceeds a soft limit by one shard until the other has left.
func (e *pairing) disruptiveOrder(p *pair) order {
	if !e.mayDisrupt || !e.isLargeGain(p) {
		return -1
	}
	for r := range e.limits { // the second move would never be made
		c := &e.limits[r]
		staysOver := c.used[p.a]+c.leaving[p.a]-p.x.amount[r]+p.y.amount[r] > c.most[p.a]
		if staysOver && (c.bit&e.hard != 0 || !e.s.Stoppable) {
			return -1
		}
	}
	switch {
	case e.s.Stoppable:
		return release
	case e.exceeds(p.x.shard, p.b)&e.hard == 0:
		return xFirst
	case e.exceeds(p.y.shard, p.a)&e.hard == 0:
		return yFirst
	}
	return -1
}

// isLargeGain reports whether an exchange justifies a disruption: it mends a term, or one node is far above the other.
// An excess within the tolerance justifies only a stop, and only if that ends it.
func (e *pairing) isLargeGain(p *pair) bool {
	if r := e.worstLimit(p.a); r >= 0 && p.gain.breach == overLimit {
		c := &e.limits[r]
		ends := c.used[p.a]-p.x.amount[r]+p.y.amount[r] <= c.most[p.a]
		if c.fill(p.a) > 1+e.margin(c.measured) || ends && e.s.Stoppable {
			return true
		}
	} else if p.gain.breach != 0 {
		return true
	}
	for r := range e.loads {
		if e.tree[e.leaf[p.a]].level[r] > e.tree[e.leaf[p.b]].level[r]*(1+disruption*e.margin(true)) {
			return true
		}
	}
	return false
}

func (e *pairing) priceOf(o *offer, to int) uint64 {
	if e.Price == nil || e.s.Owners[o.shard] == none {
		return 1
	}
	return min(max(e.Price(e.actual, o.shard, to), 1), mostPrice/2)
}

// begin adds the first half of the pair that has been found to a plan, and reserves the second.
func (e *pairing) begin(moves []pluginapi.Move) []pluginapi.Move {
	p, m := &e.found, &e.memo
	for _, n := range [...]int{p.a, p.b, p.c} {
		if n != pluginapi.NoTarget {
			e.engaged[n], e.fails[n] = true, e.fails[n]|closed
			e.update(n)
		}
	}
	for k := range e.spreads { // later pairs must not count on the same places
		e.spreads[k].add(p.x.shard, p.b, 1)
		e.spreads[k].add(p.y.shard, p.c, 1)
	}
	x := reservation{shard: p.x.shard, awaits: p.y.shard, to: p.b, since: e.s.Now, released: p.order == release}
	y := reservation{shard: p.y.shard, awaits: p.x.shard, to: p.c, since: e.s.Now, released: p.order == release}
	switch p.order {
	case xFirst:
		m.reservations = append(m.reservations, y)
		return append(moves, pluginapi.Move{Shard: x.shard, Target: x.to, Reason: "it changes places with a shard"})
	case yFirst:
		m.reservations = append(m.reservations, x)
		return append(moves, pluginapi.Move{Shard: y.shard, Target: y.to, Reason: "it makes room for another shard"})
	}
	m.reservations = append(m.reservations, x, y)
	const reason = "two shards of full nodes change places"
	return append(moves, pluginapi.Move{Shard: x.shard, Target: pluginapi.NoTarget, Reason: reason},
		pluginapi.Move{Shard: y.shard, Target: pluginapi.NoTarget, Reason: reason})
}
