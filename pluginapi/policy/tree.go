package policy

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// A binary tree finds the best node for a shard. Each inner entry is an imaginary node that is in every respect as good
// as the best below it, so the same cost function bounds a whole subtree.
//
// Floats are only added, multiplied and divided, in a fixed order. A product is converted before it is added, which
// forbids a fused multiply-add. So every language and processor gets the same bits.

// A call may take so many steps. At about 600 units of fuel each in Go, that is half of the default's fixed part.
const baseSteps, stepsPerNode = 40_000, 36

// plainStep is the weight of a step with two loads or limits. Further terms make a step cost more, so there are fewer.
const plainStep = 7

// shardsPerStep is how many shards of an extra pass take a step from the call.
const shardsPerStep = 16

// overdraft is how many further steps a shard gets to find any node. Under a hard limit, there may be none.
const overdraft = 32

// tieBreak scales the balanced loads where a limit is broken, so that they decide only between equally full nodes.
const tieBreak = 1e-6

// spreadBreak is likewise what a broken spread adds to a fill.
const spreadBreak = 1e-4

// entry is a node, or the bound of a subtree.
type entry struct {
	level, share [maxLoads]float64 // at a level of 1, a node holds its share
	fails, lacks uint32
	others       uint64
	// In an inner entry, node is the one with the highest priority. In a rebalance, that is its worst breach and its
	// highest level, or its fill over a limit, or zero if it has nothing to give. In an allocation, it is the reverse
	// of an average shard's cost.
	node     int
	priority cost
}

// headroom is what an entry has of one limit.
type headroom struct {
	free          int64
	fill, divisor float64
}

// cost orders the nodes for a shard.
type cost struct {
	breach uint32
	load   float64 // the node's levels, each weighted by the shard's part of that load; or its fill, over a limit
	others uint64  // shards of other types break a tie, so that small types do not all choose one node
}

func (a cost) less(b cost) bool {
	return a.breach < b.breach || a.breach == b.breach && (a.load < b.load || a.load == b.load && a.others < b.others)
}

type search struct {
	*state
	tree   []entry  // 1 is the root, 2i and 2i+1 are the children of i, and the second half is the nodes
	leaf   []int    // by node; 0 if it takes no part
	first  []uint32 // by node, the first shard that it could give
	next   []uint32 // by shard, the next such shard of its node
	broken []uint32 // by node, the rules that those shards break
	steps  int      // that remain

	base, perNode int // the steps of this call

	// A node that has no single move leaves first and broken. These keep its list and its rules for the pairs.
	exhausted, everBroken []uint32
	mending               uint32 // if it is not 0, choose tries only to mend these rules

	moves   []uint8 // by shard, how many of the last moves were its own, up to 2; nil without pairs
	repeats int     // how many more of those shards may move again
	scarce  bool    // some node is short of room

	headroom   []headroom // by entry and limit
	domains    []uint32   // by entry and spread, that of all its nodes, or 0 if they differ
	allocating bool
	givers     []int // the first nodes that have given a shard in this plan

	// For prices.
	fair       float64 // the level at which a node has its part of the load
	affordable uint64  // the highest price of the next move
	skipped    bool    // a move has cost more
	turn       int     // the index of the candidate that was last tried as a cheaper target

	// The selected shard, and the best node for it so far.
	shard  uint32
	part   [maxLoads]float64
	amount [maxLoads]int64
	rules  uint32
	has    uint32  // its loads, of those that some node lacks
	worst  uint32  // the most important limit that it breaks where it is, or 0
	peers  uint32  // of that limit
	below  float64 // the fill that a target must stay below in that limit
	best   int
	least  cost

	giveUpAt int // the steps below which find stops looking for any node
}

func newSearch(p *Policy, s *pluginapi.Snapshot, asked ...uint32) *search {
	n := len(s.Nodes)
	t := &search{
		state: newState(p, s, asked...), leaf: make([]int, n), first: slices.Repeat([]uint32{none}, n),
		broken: make([]uint32, n),
	}
	weight := max(plainStep-2+len(t.loads)+len(t.limits)+5*len(t.spreads), plainStep)
	t.base, t.perNode = baseSteps*plainStep/weight, stepsPerNode*plainStep/weight
	t.base -= min(len(t.at)*t.extraPasses()/shardsPerStep, t.base/2)
	t.steps = t.base + t.perNode*n
	return t
}

// extraPasses estimates how often the terms that select or group shards make a call go through all of them.
func (t *state) extraPasses() int {
	passes := 2*len(t.spreads) + int(bit(t.special != nil))
	for r := range t.limits {
		passes += int(bit(t.limits[r].only != nil))
	}
	return passes
}

// build makes the tree of some nodes. Similar ones are neighbours, which keeps the bounds tight.
func (t *search) build(nodes []int) {
	others, share := t.s.OtherShards(t.p), t.loads[0].share
	free := t.scarceRoom()
	t.scarce = free != nil
	slices.SortFunc(nodes, func(a, b int) int {
		switch {
		case t.fails[a] != t.fails[b]:
			return cmp.Compare(t.fails[a], t.fails[b])
		case len(t.spreads) > 0 && t.spreads[0].domain[a] != t.spreads[0].domain[b]:
			return cmp.Compare(t.spreads[0].domain[a], t.spreads[0].domain[b])
		case share[a] != share[b]:
			return cmp.Compare(share[b], share[a])
		case free != nil && free[a] != free[b]:
			return cmp.Compare(free[b], free[a])
		case others != nil && others[a] != others[b]:
			return cmp.Compare(others[a], others[b])
		}
		return a - b
	})
	half := 1 << bits.Len(uint(max(len(nodes), 1)-1))
	t.tree, t.headroom = make([]entry, 2*half), make([]headroom, 2*half*len(t.limits))
	for i := 2*half - 1; i > 0; i-- {
		switch k := i - half; {
		case k >= len(nodes):
			t.tree[i].fails = closed
		case k >= 0:
			t.leaf[nodes[k]] = i
			t.measure(nodes[k])
			if others != nil {
				t.tree[i].others = others[nodes[k]]
			}
		default:
			t.merge(i)
		}
	}
	t.setDomains(nodes)
}

// scarceRoom returns what each node has free under the first limit that is short of room somewhere, or nil. Otherwise
// most subtrees would have one idle node and another with room, and so look better than any real node.
func (t *search) scarceRoom() []int64 {
	for r := range t.limits {
		c := &t.limits[r]
		if c.only != nil || !slices.ContainsFunc(t.s.Candidates, func(n int) bool { return t.free(c, n) < c.mean }) {
			continue
		}
		free := make([]int64, len(t.fails))
		for _, n := range t.s.Candidates {
			free[n] = min(t.free(c, n), 8*c.mean) // more makes no difference to most shards
		}
		return free
	}
	return nil
}

// setDomains notes which subtrees lie within one domain of a spread.
func (t *search) setDomains(nodes []int) {
	count, half := len(t.spreads), len(t.tree)/2
	t.domains = make([]uint32, len(t.tree)*count)
	for k := range t.spreads {
		for i, n := range nodes {
			t.domains[(half+i)*count+k] = t.spreads[k].domain[n]
		}
		for i := half - 1; i > 0; i-- {
			left := t.domains[2*i*count+k]
			if left == t.domains[(2*i+1)*count+k] || t.tree[2*i+1].share[0] == 0 {
				t.domains[i*count+k] = left
			}
		}
	}
}

// measure sets the leaf of a node.
func (t *search) measure(n int) {
	e := &t.tree[t.leaf[n]]
	e.node, e.fails, e.lacks, e.priority = n, t.fails[n], t.lacks[n], cost{breach: t.broken[n]}
	for r := range t.loads {
		c := &t.loads[r]
		e.share[r], e.level[r] = c.share[n], t.level(c, n)
		if e.level[r] > e.priority.load {
			e.priority.load = e.level[r]
		}
	}
	var worst uint32
	for r := range t.limits {
		c := &t.limits[r]
		t.headroom[t.leaf[n]*len(t.limits)+r] = headroom{t.free(c, n), c.fill(n), c.divisor(n)}
		if c.used[n] > c.most[n] && c.bit > worst {
			worst, e.priority = c.bit, cost{breach: withLimits(e.priority.breach, c.bit), load: c.fill(n)}
		}
	}
	if t.allocating {
		e.priority = t.appeal(n, e)
	} else if t.first[n] == none {
		e.priority = cost{}
	}
}

// appeal returns the reverse of what an average shard costs on a node.
func (t *search) appeal(n int, e *entry) (c cost) {
	var over uint32
	for r := range t.limits {
		if l := &t.limits[r]; l.only == nil && l.mean > t.free(l, n) {
			over |= l.bit
		}
	}
	c.breach = ^withLimits(t.common&e.fails, over)
	for r := range t.loads {
		c.load -= e.level[r] + 1/(e.share[r]*float64(max(t.present, 1)))
	}
	return c
}

// merge sets an inner entry from its children. The built-in min and max of floats cost several times the fuel.
func (t *search) merge(i int) {
	e, b := &t.tree[i], &t.tree[2*i+1]
	*e = t.tree[2*i]
	for r, limits := 0, len(t.limits); r < limits; r++ {
		h, other := t.headroom[2*i*limits+r], &t.headroom[(2*i+1)*limits+r]
		if other.divisor > 0 { // a node is there
			h.free = max(h.free, other.free)
			if other.fill < h.fill {
				h.fill = other.fill
			}
			if other.divisor > h.divisor {
				h.divisor = other.divisor
			}
		}
		t.headroom[i*limits+r] = h
	}
	if b.share[0] == 0 {
		return // no node is there
	}
	for r := range t.loads {
		if b.level[r] < e.level[r] {
			e.level[r] = b.level[r]
		}
		if b.share[r] > e.share[r] {
			e.share[r] = b.share[r]
		}
	}
	e.fails, e.lacks, e.others = e.fails&b.fails, e.lacks&b.lacks, min(e.others, b.others)
	if e.priority.less(b.priority) {
		e.node, e.priority = b.node, b.priority
	}
}

func (t *search) update(n int) {
	if t.leaf[n] == 0 {
		return
	}
	t.measure(n)
	for i := t.leaf[n] / 2; i > 0; i /= 2 {
		t.merge(i)
		t.steps--
	}
}

// add gives a node a shard, or with a sign of -1 takes it away.
func (t *search) add(shard uint32, n int, sign int64) {
	for k := range t.spreads {
		t.spreads[k].add(shard, n, sign)
	}
	t.addLoad(shard, n, sign)
}

// addLoad is add without the spreads, whose tables have room for only one move of each shard.
func (t *search) addLoad(shard uint32, n int, sign int64) {
	t.p.Counts[n] += int(sign)
	for r := range t.loads {
		c := &t.loads[r]
		c.used[n] += sign * c.of(shard)
		if c.zeros != nil && c.of(shard) == 0 {
			c.zeros[n] += int(sign)
		}
	}
	for r := range t.limits {
		t.limits[r].used[n] += sign * t.limits[r].of(shard)
	}
	t.update(n)
}

// selectShard sets the shard that cost and find are about, and returns its size.
func (t *search) selectShard(shard uint32) (size float64) {
	t.steps--
	t.shard, t.rules = shard, t.rulesOf(shard)|unmeasured|closed
	if t.lacked != 0 {
		t.has = t.loadsOf(shard)
	}
	for r := range t.loads {
		c := &t.loads[r]
		t.part[r] = (float64(c.of(shard)) + c.pad) / c.whole
		if c.zeros != nil && c.of(shard) == 0 {
			t.part[r] = c.zeroPad / c.whole
		}
		size += t.part[r]
	}
	for r := range t.limits {
		t.amount[r] = t.limits[r].needed(shard)
	}
	return size
}

// cost returns what the selected shard would find at an entry. No node below that entry costs less.
func (t *search) cost(i int) cost {
	t.steps--
	e := &t.tree[i]
	c := cost{breach: t.rules&e.fails | noShareIf(t.has&e.lacks), others: e.others}
	for r := range t.loads {
		c.load += float64(t.part[r] * (e.level[r] + t.part[r]/e.share[r]))
	}
	for k := range t.spreads {
		if d := &t.spreads[k]; d.isFull(t.shard, t.at[t.shard], t.domains[i*len(t.spreads)+k]) {
			c.breach |= d.bit
		}
	}
	var over, worst uint32
	var fill float64
	for r := range t.limits {
		if h := &t.headroom[i*len(t.limits)+r]; t.amount[r] > h.free {
			bit := t.limits[r].bit
			over |= bit
			if bit > worst && t.amount[r] > 0 {
				worst, fill = bit, h.fill+float64(t.amount[r])/h.divisor
			}
		}
	}
	if over == 0 {
		return c
	}
	if t.allocating && c.breach&t.spreadBits() != 0 { // of equally full nodes, one that keeps the spreads
		fill += spreadBreak
	}
	c.breach = withLimits(c.breach, over)
	if over&(t.peers|t.hard) != 0 {
		c.breach |= closed
	}
	if worst != 0 {
		c.load = fill + float64(c.load*tieBreak)
		if worst == t.worst && fill >= t.below {
			c.breach |= closed
		}
	}
	return c
}

// find returns the node that costs least, if that is less than a bound. Once the steps are used up and it has such a
// node, it tries only one node of each remaining subtree. Bounds can mislead every search alike, but that node is real.
func (t *search) find(bound cost) int {
	t.best, t.least, t.giveUpAt = pluginapi.NoTarget, bound, min(t.steps, 0)-overdraft
	t.descend(1, t.cost(1))
	return t.best
}

func (t *search) descend(i int, c cost) {
	if !c.less(t.least) {
		return
	}
	if 2*i >= len(t.tree) {
		t.best, t.least = t.tree[i].node, c
		return
	}
	if t.steps < 0 && (t.best != pluginapi.NoTarget || t.hard != 0 && t.steps < t.giveUpAt) {
		i = t.leaf[t.tree[i].node]
		t.descend(i, t.cost(i))
		return
	}
	i, j := 2*i, 2*i+1
	a, b := t.cost(i), t.cost(j)
	if b.less(a) {
		i, j, a, b = j, i, b, a
	}
	t.descend(i, a)
	t.descend(j, b)
}
