package balanced

import (
	"math"
	"slices"
)

// The search is greedy and ends with its fuel. So in a coarse type, a later call may find a slightly better node for
// a shard that has just been copied. The memo therefore records the moves, together with the cluster and the load that
// they were made for. Until one of these changes, no shard moves again.

const (
	// baselineDeviations is by how many standard deviations a node's load must differ to have changed.
	baselineDeviations = 6
	// strandedPart is the part of the tolerance by which a node must exceed its slack to release its shards.
	strandedPart = 0.3
)

// keepMoved excludes the shards that have moved since the baseline from the search, or takes a new baseline.
func (r *search) keepMoved() {
	m := r.memo
	if m == nil {
		return
	}
	if !r.coarse {
		m.fingerprint = 0
		return
	}
	if fingerprint := r.fingerprint(); fingerprint != m.fingerprint || r.loadChanged() {
		m.fingerprint, m.baselineSeconds = fingerprint, m.seconds
		for shard := range r.owners {
			row := m.row(shard)
			rate, bytes := r.figures(uint32(shard))
			row.setBaseline(traffic, float64(rate))
			row.setBaseline(storage, float64(bytes))
			row.setSource(-1)
		}
		return
	}
	for shard, owner := range r.owners {
		// The host may have skipped the move, and never makes those of a shadow.
		if source := m.row(shard).source(); source >= 0 && uint32(source) != owner {
			r.keep(uint32(shard))
		}
	}
}

// keep excludes a shard from the search. In a sparse type it then counts in the bulky layer, like a pinned one, so no
// large shard is sent to a node that could not make room for it.
func (r *search) keep(shard uint32) {
	r.moved.set(shard)
	r.kept = true
	owner := r.owners[shard]
	if !r.sparse || uint(owner) >= uint(len(r.byIndex)) || r.byIndex[owner] == nil || r.pinned.has(shard) {
		return
	}
	var p piece
	r.weigh(&p, shard)
	r.byIndex[owner].fix(&p)
}

// fix counts a shard that the node holds in the bulky layer, unless it is there already.
func (n *node) fix(p *piece) {
	if !p.large {
		n.add(&piece{load: [layers]load{bulky: {p.load[whole][traffic], p.load[whole][storage]}}}, 1)
	}
}

// releaseStranded lets the shards of a node move again if the moves have ended and left it well above both its share
// and the largest shard. A second copy costs less than that overload. If that has not helped, all shards are released,
// since a node accepts none while its own fill its share.
func (r *search) releaseStranded() {
	if !r.kept || len(r.moves) > 0 || len(r.s.Busy) > 0 || r.alert {
		return
	}
	stranded := make([]bool, len(r.byIndex))
	for _, res := range measured {
		largest, capacity := 0.0, 0.0
		for _, n := range r.nodes {
			largest, capacity = max(largest, r.peak(res, n)), max(capacity, n.weight)
		}
		for _, n := range r.nodes {
			e, limit := n.excess[whole][res], n.slack[res]+float64(strandedPart*r.tolerance*n.weight)
			unavoidable := largest * n.weight / capacity // the load of the largest shard on the largest node
			if e > limit && r.held(n)[res] > unavoidable*(1+float64((1+strandedPart)*r.tolerance)) {
				stranded[n.index] = true
			}
		}
	}
	released := false
	for shard, owner := range r.owners {
		if uint(owner) < uint(len(stranded)) && stranded[owner] {
			released = released || r.moved.has(uint32(shard))
			r.memo.row(shard).setSource(-1)
		}
	}
	if r.sparse && !released && slices.Contains(stranded, true) {
		r.memo.fingerprint = 0
	}
}

// recordMoves adds the moves of this call to the memo.
func (r *search) recordMoves() {
	m := r.memo
	if m == nil {
		return
	}
	for _, move := range r.moves {
		m.row(int(move.Shard)).setSource(int(r.owners[move.Shard]))
		if !r.hasStandby(move.Target, move.Shard) {
			_, bytes := r.figures(move.Shard)
			m.copied += float64(bytes) / (float64(float64(r.meanBytes)*float64(len(r.owners))) + 1)
		}
	}
	m.copied = min(m.copied, maxCopied) // a join must not rule out headroom for long
}

// fingerprint is an FNV-1a hash of what determines the shares, other than the type's own load.
func (c *cluster) fingerprint() uint64 {
	hash := uint64(14695981039346656037)
	add := func(x uint64) { hash = (hash ^ x) * 1099511628211 }
	for _, n := range c.nodes {
		node := &c.s.Nodes[n.index]
		add(uint64(n.index))
		add(node.Weight)
		for i := range len(node.Name) {
			add(uint64(node.Name[i]))
		}
		for _, is := range [...]bool{n.room < 0, n.yields[traffic], n.yields[storage]} {
			if add(0); is {
				add(1)
			}
		}
	}
	for _, pin := range c.s.Pinned {
		hash += (uint64(pin.Shard)<<32 | uint64(pin.Node+1)) * stride // their order means nothing
	}
	return hash
}

// loadChanged reports whether some node's shards are busier or larger than in the baseline, or less so, by more than
// half the tolerance. A change of all shards by one factor is none.
func (c *cluster) loadChanged() bool {
	if len(c.aside) > 0 || c.trend.fresh {
		return true
	}
	before := make([]load, len(c.byIndex))
	for shard, owner := range c.owners {
		if uint(owner) < uint(len(before)) {
			row := c.memo.row(shard)
			before[owner][traffic] += row.baseline(traffic)
			before[owner][storage] += row.baseline(storage)
		}
	}
	variance := 2.0 // of the difference of two counts
	if c.smoothed { // the host may have begun its averages no earlier than the memo
		variance = slowVariance + max(slowVariance, 1/(c.memo.baselineSeconds+1))
	}
	for _, res := range measured {
		var total, totalBefore float64
		for _, n := range c.nodes {
			total, totalBefore = total+c.held(n)[res], totalBefore+before[n.index][res]
		}
		for _, n := range c.nodes {
			held := c.held(n)[res]
			chance := float64(baselineDeviations * c.deviation(variance, max(held, n.share[res])))
			if res == storage {
				chance = max(float64(c.minBytes), baselineDeviations*sizeNoise*math.Sqrt(2*c.peak(storage, n)*held))
			}
			change := math.Abs(held - before[n.index][res]*total/max(totalBefore, 1))
			if change > max(chance, goalPart*c.tolerance*max(held, n.share[res])) {
				return true
			}
		}
	}
	return false
}
