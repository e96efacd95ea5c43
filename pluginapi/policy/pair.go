package policy

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// Near a limit, no single move may help. A pair of moves then can: shard x goes from node a to node b, which has no
// room, and shard y leaves b for node c. That is an exchange if c is a, and otherwise a chain. This file finds pairs,
// and reservation.go carries them out.

const (
	// A node offers so many shards. Once a pair helps, a node is compared with only so many partners.
	mostOffers, enoughPartners = 32, 8
	// Comparing so many pairs counts as one step, and as another for each spread.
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
			if e.found.x == nil {
				e.findEvictions(&unowned[0])
			}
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
		e.steps -= int(bit(i%pairsPerStep <= len(e.spreads)))
		// If only a spread keeps x off b, it can still change places with a shard of its own group.
		withinGroup := cooler && broken > x.broken && broken&^e.spreadBits() <= x.broken && e.isFarAbove(a, b)
		useless := !blocked || broken > x.broken || broken == x.broken && worst < 0 && !cooler
		if broken >= required || useless && !withinGroup {
			continue
		}
		theirs := e.offersOf(b)
		tried, e.steps = true, e.steps-1-len(theirs)*(1+len(e.spreads))/pairsPerStep
		for j := range theirs {
			y, exchanges, chains := &theirs[j], a != pluginapi.NoTarget, true
			for r := range limits {
				net := x.amount[r] - y.amount[r]
				exchanges, chains = exchanges && net <= roomB[r] && -net <= roomA[r], chains && net <= free[r]
			}
			if withinGroup {
				if exchanges && e.keepsGroups(x, y, a, broken) {
					e.weigh(x, y, a, b, a, 0, worst)
				}
				continue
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

// keepsGroups reports whether x and y share a group, and break no more rules once they have changed places. Between the
// two moves, one domain has both. broken is what x breaks on the node of y.
func (e *pairing) keepsGroups(x, y *offer, a int, broken uint32) bool {
	var same uint32
	for k := range e.spreads {
		if d := &e.spreads[k]; d.group[x.shard] == d.group[y.shard] {
			same |= d.bit
		}
	}
	return same != 0 && broken&^same <= x.broken&^same &&
		e.brokenRules(y.shard, a)&^same <= min(y.broken&^same, required-1)
}

// findAlternative finds the best other node that has room for a shard of b, and where it breaks no more rules.
func (e *pairing) findAlternative(y *offer, b int) {
	if y.searched && y.alternative != pluginapi.NoTarget && !e.engaged[y.alternative] {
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
