package balanced

import (
	"math"

	"github.com/droverhq/drover/pluginapi"
)

// layer selects the shards that a node's load counts.
type layer int

const (
	// bulky counts only large and pinned shards, at their full load. Moving small shards cannot cure its overload.
	bulky layer = iota
	// whole counts all shards. One that is too hot for any node counts as filling the largest node exactly.
	whole
	layers
)

const (
	// maxWeight is the largest capacity that a node can be configured with.
	maxWeight = 1_000_000
	// steepness is how much more the penalty grows above a node's goal than below it.
	steepness = 16
)

// node is a candidate.
type node struct {
	index  int     // in Snapshot.Nodes
	weight float64 // capacity; the mean is 1
	room   float64 // bytes that its disk may still take; negative if it is nearly full

	share  load // what it should hold, in the input's units
	slack  load // the excess that it may have, above or below its share
	goal   load // the excess that a rebalance leaves it with
	excess [layers]load
	// knee is the excess above which the penalty is steep.
	knee [layers]float64
	// floor is the excess below which it is steep too, in the whole layer.
	floor float64
	// penalty is what penaltyWith returns for no change.
	penalty [layers]float64

	sample []uint32         // the shards that a call considers
	shards [layers][]uint32 // those that may still move, as far as the search has found out
	next   [layers]int      // where the search goes on in shards

	overloadedByPins bool // its share is what is pinned to it, which is far more than its fair share

	active  bool // it was outside its slack in this call, and is being brought to its goal
	doubted bool // its excess of traffic may be a burst, or may be over
	stuck   bool // the last search found no move for it
	others  uint64
	yields  [resources]bool // its share is lowered for the load of other types

	gauge      gauge
	condition  condition
	arriving   float64 // traffic that this call moves to it from slow nodes
	gave, took bool    // a shard, in this plan
}

// cluster is the state of one call. An excess is a node's load less its share, multiplied by unit: with enough load,
// 0.1 means 10 % of an average node's share.
type cluster struct {
	signals
	settings
	s *pluginapi.Snapshot

	nodes   []*node // the candidates that are sound
	byIndex []*node // nil for other nodes
	tally   []tally // by node index

	aside     []*node // the candidates that are slow, failing or unmeasured
	working   []*node // those that report their saturation and do not fail
	reference *node   // the one of them that the others are compared with

	level load // the fair share of a node of weight 1
	unit  load
	hot   load // a shard above this is too hot for any node
	large load // a shard above this counts in the bulky layer

	coarse bool // see fewShards
	sparse bool // see manyNodes
	blind  bool // no sound node reports the metric
	moving bool // shards have just moved
	alert  bool // that, or the load has just changed: nodes have less slack

	settling bool // see settlingSeconds
}

// newCluster measures the candidates. incoming are the shards that are being allocated. m may be nil.
func newCluster(s *pluginapi.Snapshot, set settings, m *memo, incoming []uint32) *cluster {
	c := &cluster{signals: readSignals(s, set, m), settings: set, s: s, byIndex: make([]*node, len(s.Nodes))}
	c.tally = c.tallies(len(s.Nodes))
	nodes, weights := make([]node, len(s.Candidates)), 0.0
	c.nodes = make([]*node, len(nodes))
	for i, index := range s.Candidates {
		n := &nodes[i]
		n.index, n.weight = index, float64(min(max(s.Nodes[index].Weight, 1), maxWeight))
		n.room = c.roomOn(&s.Nodes[index].Load)
		c.nodes[i], c.byIndex[index], weights = n, n, weights+n.weight
	}
	for _, n := range c.nodes {
		n.weight = n.weight * float64(len(nodes)) / weights
	}
	for _, b := range s.Busy {
		if b.Target != pluginapi.NoTarget && c.byIndex[b.Target] != nil {
			c.byIndex[b.Target].room -= c.copied(b.Shard, c.byIndex[b.Target])
		}
	}
	for _, j := range s.Joining {
		if n := c.byIndex[j.Node]; n != nil {
			n.room -= c.copied(j.Shard, n)
		}
	}
	for _, n := range c.nodes {
		if n.room < float64(c.meanBytes) { // as good as full: a share that it cannot take would be lost to the others
			n.room = -1
		}
	}
	c.diagnose()
	c.blind = c.leveled && incoming == nil && !c.setUnmeasuredAside()
	total := c.total(incoming)
	c.drawSamples(total, len(incoming) > 0)
	if c.setAside(); len(c.aside) > 0 {
		total = c.total(incoming)
	}
	c.setShares(total)
	return c
}

// roomOn returns how many bytes of state a node can take before its disk is nearly full.
func (c *cluster) roomOn(l *pluginapi.NodeLoad) float64 {
	const full, nearlyFull = 1000, 900 // thousandths
	switch {
	case !c.stateful || c.minDiskFree == 0:
		return math.Inf(1)
	case !l.DiskFree.Known && l.Disk.Or(0) < nearlyFull:
		return math.Inf(1)
	case !l.DiskFree.Known:
		return -1
	}
	free, reserve := l.DiskFree.Value, c.minDiskFree
	if used := l.Disk.Or(full); used < full {
		reserve = min(reserve, min(free, 1<<53)*(full-nearlyFull)/(full-used))
	}
	if free <= reserve {
		return -1
	}
	return float64(min(free-reserve, 1<<53))
}

// copied returns how many bytes a move of the shard to n copies.
func (c *cluster) copied(shard uint32, n *node) float64 {
	if c.hasStandby(n.index, shard) {
		return 0
	}
	_, bytes := c.figures(shard)
	return float64(bytes)
}

// total returns the load that the candidates have to share: their own, and what is about to come to them.
func (c *cluster) total(incoming []uint32) load {
	comes := func(index int) bool {
		state := c.s.Nodes[index].State
		return c.byIndex[index] != nil || state == pluginapi.StateDraining || state == pluginapi.StateLeaving
	}
	var rate, bytes, shards uint64
	for i := range c.tally {
		if t := &c.tally[i]; comes(i) {
			rate, bytes, shards = rate+t.rate, bytes+t.bytes, shards+t.shards
		}
	}
	for _, shard := range incoming {
		if owner := c.owners[shard]; owner == pluginapi.NoOwner || !comes(int(owner)) {
			r, b := c.figures(shard)
			rate, bytes, shards = rate+r, bytes+b, shards+1
		}
	}
	return load{float64(rate), float64(bytes), float64(shards)}
}

// held returns the load of a node's shards.
func (c *cluster) held(n *node) load {
	t := &c.tally[n.index]
	return load{float64(t.rate), float64(t.bytes), float64(t.shards)}
}

// piece is a shard as the search sees it.
type piece struct {
	shard    uint32
	standbys standbys
	bytes    float64
	load     [layers]load // multiplied by unit
	large    bool
	hot      bool
}

// weigh fills p in for a shard.
func (c *cluster) weigh(p *piece, shard uint32) {
	r, b := c.figures(shard)
	rate, bytes := float64(r), float64(b)
	p.shard, p.bytes, p.hot = shard, bytes, false
	c.findStandbys(&p.standbys, shard)
	p.large = rate > c.large[traffic] || bytes > c.large[storage]
	p.load[bulky][traffic], p.load[bulky][storage] = 0, 0
	if p.large {
		p.load[bulky][traffic], p.load[bulky][storage] = rate*c.unit[traffic], bytes*c.unit[storage]
	}
	if rate > c.hot[traffic] {
		rate, p.hot = c.hot[traffic], p.large
	}
	if bytes > c.hot[storage] {
		bytes, p.hot = c.hot[storage], p.large
	}
	w := &p.load[whole]
	w[traffic], w[storage], w[count] = rate*c.unit[traffic], bytes*c.unit[storage], c.unit[count]
}

// penaltyWith returns the node's penalty with a load added (sign 1) or removed (sign -1). Every move lowers the sum of
// the penalties. In the whole layer any deviation counts, a large one most; in the bulky layer only overload.
func (n *node) penaltyWith(in layer, l *load, sign float64) float64 {
	e, knee := &n.excess[in], n.knee[in]
	x := e[traffic] + float64(sign*l[traffic])
	y := e[storage] + float64(sign*l[storage])
	overX, overY := positive(x-knee), positive(y-knee)
	over := float64(overX*overX) + float64(overY*overY)
	if in == bulky {
		return over / n.weight
	}
	underX, underY := positive(n.floor-x), positive(n.floor-y)
	over += float64(underX*underX) + float64(underY*underY)
	z := e[count] + float64(sign*l[count])
	return (float64(x*x) + float64(y*y) + float64(z*z) + float64(steepness*over)) / n.weight
}

// add puts a shard on the node (sign 1) or takes it away (sign -1).
func (n *node) add(p *piece, sign float64) {
	for in := range layers {
		e, l := &n.excess[in], &p.load[in]
		n.penalty[in] = n.penaltyWith(in, l, sign)
		e[traffic] += float64(sign * l[traffic])
		e[storage] += float64(sign * l[storage])
		e[count] += float64(sign * l[count])
	}
}

// positive is max(x, 0) without a branch, which is expensive in wasm.
func positive(x float64) float64 { return float64((float64(x) + math.Abs(x)) * 0.5) }
