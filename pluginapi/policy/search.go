package policy

import (
	"math"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// A move is the best for so many shards of a node. While none helps, more are tried.
const enoughShards, mostShards = 32, 512

// With Price, so many other nodes are tried as the source of a move, so many shards of each, and so many other targets.
const rivalSources, rivalShards, rivalTargets = 7, 8, 16

// Comparing the sizes of so many shards counts as one step.
const sizesPerStep = 8

// So many of a node's largest sizes are added up to find the shards that have to leave it.
const mostSizes = 16

// A shard may wait for one of the first so many nodes that give in a plan.
const mostGivers = 16

// mostPrice keeps the sum of a plan's prices from overflowing.
const mostPrice = 1 << 50

// rebalance takes shards from the node with the worst breach, or else from the fullest.
//
// Nodes without a useful move must leave steps for the others. Together they may waste half of the base steps, and each
// its share beyond that.
func (t *search) rebalance(limits pluginapi.MoveLimits) (moves []pluginapi.Move) {
	for n, unknown := range t.unknown {
		if unknown { // it takes a shard only for Require
			t.fails[n] |= unmeasured
		}
	}
	t.listMovable()
	if t.needsPairs() {
		t.countMoves()
	}
	t.exhausted, t.everBroken = slices.Repeat([]uint32{none}, len(t.first)), slices.Clone(t.broken)
	t.build(slices.Clone(t.s.Candidates))
	spare, share := t.base/2, t.base/4/max(len(t.fails), 1)+t.perNode
	most, spent := t.s.MoveLimit(t.p.Homed, limits), uint64(0)
	t.fair, t.affordable = t.fairLevel(), mostPrice
	for len(moves) < most && t.affordable > 0 && t.steps > 0 && t.tree[1].priority != (cost{}) {
		from, reserved := t.tree[1].node, t.steps-spare-share
		t.putLargestFirst(from)
		if t.awaitsStop(from) {
			t.first[from] = none
			t.update(from)
			continue
		}
		if t.isOversized(from) && !t.fitsElsewhere(t.first[from]) { // no other shard need leave for it
			before := len(moves)
			moves = t.stopExcess(from, moves, before+1)
			if len(moves) > before {
				continue
			}
		}
		floor := t.sizeFloor(from)
		t.mending = 0
		if t.tree[1].priority.breach < overLimit {
			t.mending = t.broken[from] &^ t.common
		}
		c := t.choose(from, reserved, floor, choice{})
		if c.link == nil && t.mending != 0 { // for balance, it waits for its turn
			t.broken[from] &= t.common
			t.update(from)
			spare = min(spare, t.steps-reserved)
			continue
		}
		if c.link == nil && floor > 0 && !t.skipped {
			c = t.choose(from, reserved, 0, choice{})
		}
		if c.link == nil {
			moves = t.stopExcess(from, moves, most)
			t.exhausted[from], t.first[from] = t.first[from], none
			t.update(from)
			spare = t.steps - reserved
			continue
		}
		c = t.compareSources(c, from, rivalSources)
		shard := *c.link
		*c.link, from = t.next[shard], int(t.at[shard])
		if c.mends == 0 && t.shouldWait(shard, c.to) {
			t.first[from] = none
			t.update(from)
			continue
		}
		if t.Budget > 0 {
			spent += c.price
			t.affordable = t.Budget - min(spent, t.Budget)
		}
		if t.fails[from]&closed == 0 && len(t.givers) < mostGivers {
			t.givers = append(t.givers, from)
		}
		reason := t.explain(shard, c.mends, t.brokenRules(shard, c.to))
		moves = append(moves, pluginapi.Move{Shard: shard, Target: c.to, Reason: reason})
		// In one plan a node gives or takes, never both. So each move helps even if the host skips the others.
		t.fails[from], t.first[c.to] = t.fails[from]|closed, none
		t.add(shard, from, -1)
		t.add(shard, c.to, 1)
	}
	return moves
}

// shouldWait reports whether a shard would take its target past its share, and has a better one among the nodes that
// give in this plan. The next plan can move it straight there.
func (t *search) shouldWait(shard uint32, to int) bool {
	if !t.measured || len(t.givers) == 0 {
		return false
	}
	t.worst, t.peers = 0, 0
	size := t.selectShard(shard)
	then := t.cost(t.leaf[to])
	for k := 0; then.load > size*t.fair && k < len(t.givers); k++ {
		if c := t.cost(t.leaf[t.givers[k]]); c.breach&^closed <= then.breach && c.load*(1+t.margin(true)) < then.load {
			return true
		}
	}
	return false
}

// fairLevel returns the level of the favoured nodes once they hold all load evenly. With limits they may never, so it
// is then that of all nodes.
func (t *search) fairLevel() float64 {
	var sum float64
	for k := 0; t.Price != nil && len(t.limits) == 0 && k < len(t.s.Candidates); k++ {
		if n := t.s.Candidates[k]; (t.fails[n]^t.tree[1].fails)&t.common == 0 {
			sum += t.loads[0].share[n]
		}
	}
	if sum == 0 {
		return 1
	}
	return 1 / sum
}

// comparesPrices reports whether the call still has the steps to look for cheaper nodes.
func (t *search) comparesPrices() bool {
	return t.Price != nil && t.steps > t.base/2+t.perNode*len(t.fails)
}

// compareSources improves a choice by the nodes that come after one, and have the same breach.
func (t *search) compareSources(best choice, from, left int) choice {
	if left == 0 || !t.comparesPrices() {
		return best
	}
	breach, first := t.tree[1].priority.breach, t.first[from]
	t.first[from] = none
	t.update(from)
	if next := t.tree[1].node; t.tree[1].priority.breach == breach && t.first[next] != none {
		best = t.compareSources(t.choose(next, 0, t.sizeFloor(next), best), next, left-1)
	}
	t.first[from] = first
	t.update(from)
	return best
}

// putLargestFirst reorders the list of a node whose worst breach is a measured limit. If choose missed the largest
// shard, small ones would leave in its place, and return after it.
func (t *search) putLargestFirst(n int) {
	for r := range t.limits {
		c := &t.limits[r]
		if !c.measured || t.tree[t.leaf[n]].priority.breach != overLimit|c.bit {
			continue
		}
		largest, most, seen := &t.first[n], int64(0), 0
		for link := largest; *link != none && seen < mostShards; link, seen = &t.next[*link], seen+1 {
			if amount := c.of(*link); amount > most {
				largest, most = link, amount
			}
		}
		shard := *largest
		*largest = t.next[shard]
		t.next[shard], t.first[n], t.steps = t.first[n], shard, t.steps-seen/sizesPerStep
	}
}

// sizeFloor returns the size from which a node's shards alone exceed its share, or 0 if that is within the tolerance.
// One of those has to leave. If a price let smaller ones go first, it would overshoot and they would return.
func (t *search) sizeFloor(n int) int64 {
	c, here := &t.loads[0], &t.tree[t.leaf[n]]
	if !t.comparesPrices() || len(t.loads) > 1 || !t.measured || here.priority.breach != 0 {
		return 0
	}
	level := t.fair
	if here.level[0] <= level { // a hot shard holds more than a share, so the other nodes end lower
		level = (here.level[0] + t.tree[1].level[0]) / 2
	}
	share, held, below := c.share[n]*level*c.whole, 0.0, int64(math.MaxInt64)
	for range mostSizes {
		largest, count, seen := int64(0), 0, 0
		for shard := t.first[n]; shard != none && seen < mostShards; shard, seen = t.next[shard], seen+1 {
			if size := c.of(shard); size == largest {
				count++
			} else if size > largest && size < below {
				largest, count = size, 1
			}
		}
		t.steps -= 1 + seen/sizesPerStep
		if float64(2*largest) <= share*t.margin(true) {
			break
		}
		held, below = held+float64(float64(count)*(float64(largest)+c.pad)), largest
		if held > share {
			return largest - largest*int64(t.Tolerance)/100
		}
	}
	return 0
}

// choice is a move.
type choice struct {
	link  *uint32 // to its shard, in the list of its node; nil if no move helps
	to    int
	price uint64
	mends uint32 // the breach that it lessens, or 0
	gain  cost   // for its price
}

// choose returns the move from a node that mends the worst breach, or else gains most for its price. It gives up
// if it has none when only the reserved steps remain. If best is a move from another node, it must beat that.
// It passes over shards whose first load is below a floor.
func (t *search) choose(from, reserved int, floor int64, best choice) choice {
	here, margin, enough := &t.tree[t.leaf[from]], t.margin(t.measured), 1
	rival := best.link != nil
	if rival {
		enough = rivalShards
	} else if t.measured || t.Price != nil || t.special != nil || len(t.limits)+len(t.spreads) > 0 {
		enough = enoughShards // the shards differ
	}
	for link, seen := &t.first[from], 0; *link != none && t.steps > 0; link, seen = &t.next[*link], seen+1 {
		if seen >= mostShards || seen >= enough && best.link != nil ||
			seen > 0 && best.link == nil && t.steps < reserved {
			break
		}
		if floor > 0 && t.loads[0].of(*link) < floor {
			enough++
			continue
		}
		if t.mending != 0 && t.brokenRules(*link, from)&t.mending == 0 {
			enough++
			t.steps -= 1 - min(seen%sizesPerStep, 1)
			continue
		}
		size, now := t.selectShard(*link), cost{breach: t.breach(*link, from)}
		if t.scarce && t.moves[*link] > 1 && now.breach == 0 && size < 2*margin*here.share[0] {
			continue // it is too small to be worth a third move
		}
		tiny := true // it is so small in every load that all such shards together are within the tolerance
		for r := range t.loads {
			now.load += float64(t.part[r] * here.level[r])
			tiny = tiny && t.part[r]*float64(t.p.Counts[from]) < margin*here.level[r]*here.share[r]
		}
		if (rival || t.skipped) && now.breach == 0 && !t.canSpare(here, size) {
			continue
		}
		bound := cost{breach: now.breach, load: now.load / (1 + margin)}
		t.worst, t.peers, t.below = t.ceiling(now.breach, from)
		if t.worst != 0 {
			bound = cost{breach: now.breach + 1} // the same breach will do, below the ceiling
		} else if now.breach >= required || tiny || t.mending != 0 {
			bound.load = 0 // only a lesser breach will do
		} else if t.Price == nil && best.gain.breach == 0 { // it has to beat the best move so far
			needed := best.gain.load
			if len(t.loads) == 1 && needed >= size/here.share[0] {
				needed = now.load
			} else if len(t.loads) == 1 {
				needed = float64(needed * size)
			}
			if now.load-needed < bound.load {
				bound.load = now.load - needed
			}
		}
		if t.find(bound) != pluginapi.NoTarget {
			t.compareTargets(&best, link, size, here.share[0], now, bound)
		}
	}
	return best
}

// canSpare reports whether a node is nearer to its share without the selected shard. If it gave more in place of a
// fuller node, it would get shards back.
func (t *search) canSpare(here *entry, size float64) bool {
	var load float64
	for r := range t.loads {
		load += float64(t.part[r] * (here.level[r] - t.part[r]/(2*here.share[r])))
	}
	return load > size*t.fair
}

// compareTargets improves a choice by the node that find has returned, or by one that may have a lower price.
func (t *search) compareTargets(best *choice, link *uint32, size, share float64, now, bound cost) {
	targets := 1
	if t.comparesPrices() {
		targets = 3 + min(rivalTargets, len(t.s.Candidates))
	} else if t.Price != nil {
		targets = 3
	}
	for k := range targets {
		n := t.target(k, *link)
		if n == pluginapi.NoTarget {
			continue
		}
		then, price := t.cost(t.leaf[n]), uint64(1)
		if k > 0 && (!then.less(bound) || then.breach > t.least.breach ||
			then.load > t.least.load && then.load > size*t.fair*(1+rounding)) {
			continue // a cheaper node must stay within its share
		}
		if t.Price != nil {
			price = min(max(t.Price(t.actual, *link, n), 1), mostPrice)
		}
		if price > t.affordable {
			t.skipped = true
			continue
		}
		gain, mends := cost{breach: bound.breach - then.breach, load: now.load - then.load}, uint32(0)
		if gain.breach > 0 {
			gain.load, mends = t.relief(size), now.breach
			if t.goesBySize(*link, then.load) {
				gain.breach = bound.breach
			}
		} else if len(t.loads) == 1 {
			gain.load = min(gain.load/size, size/share) // the fall in the higher level of the two nodes
		}
		gain.load /= float64(price)
		if t.scarce && gain.breach == 0 {
			gain.load /= float64(1 + t.moves[*link])
		}
		if best.gain.less(gain) {
			*best = choice{link, n, price, mends, gain}
		}
	}
}

// relief returns how much the selected shard has of the limit that it breaks, or else its size. If small shards left a
// node first, a large one would often follow and make room for them to return.
func (t *search) relief(size float64) float64 {
	for r := range t.limits {
		if t.limits[r].bit == t.worst {
			return float64(t.amount[r])
		}
	}
	return size
}

// goesBySize reports whether the selected shard should not wait for smaller ones that fit elsewhere. So it is if the
// nodes together cannot meet its limit, or if it alone exceeds that, and by more than the fill at its target.
func (t *search) goesBySize(shard uint32, fill float64) bool {
	for r := range t.limits {
		if c := &t.limits[r]; c.bit == t.worst {
			alone := float64(t.amount[r]) / c.divisor(int(t.at[shard]))
			return c.bit < 1<<maxLoads || alone > 1 && alone > fill
		}
	}
	return false
}

// target returns the node that find has returned, then the standbys of a shard, and then the candidates in turn.
func (t *search) target(k int, shard uint32) int {
	switch k {
	case 0:
		return t.best
	case 1:
		return t.standby(t.s.Standby, shard)
	case 2:
		return t.standby(t.s.Standby2, shard)
	}
	t.turn = (t.turn + 1) % len(t.s.Candidates)
	return t.s.Candidates[t.turn]
}

func (t *search) standby(standbys []uint32, shard uint32) int {
	if standbys == nil || standbys[shard] == none || t.leaf[standbys[shard]] == 0 {
		return pluginapi.NoTarget
	}
	return int(standbys[shard])
}
