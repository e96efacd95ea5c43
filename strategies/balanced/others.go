package balanced

import "slices"

// maxYield is the part of its share that a node gives up at most for other types.
const maxYield = 0.5

// parts returns the weights by which the candidates share a resource, in the order of c.nodes: their capacities, less
// a part of what other types overload them by. The mean is 1.
//
// Each type yields in proportion to its part of all load. Together they then correct an overload once, and each
// reaction to another type's reaction is smaller than that. Overload is measured against the median node, so that a
// node that joins does not make all others look overloaded.
func (c *cluster) parts(r resource) []float64 {
	parts, others, all := make([]float64, len(c.nodes)), make([]float64, len(c.nodes)), 0.0
	for i, n := range c.nodes {
		other := c.otherLoad(r, n)
		parts[i], others[i], all = n.weight, other/n.weight, all+other
	}
	if all == 0 || c.level[r] == 0 {
		return parts
	}
	count := float64(len(c.nodes))
	sorted, level := slices.Clone(others), c.level[r]+all/count
	slices.Sort(sorted)
	median := float64((sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2)
	allowed, sum := median+max(c.tolerance*level, c.noise(r, 1)), 0.0
	for i := range parts {
		parts[i] = float64(parts[i] * (1 - min(positive(others[i]-allowed)/level, maxYield)))
		c.nodes[i].yields[r] = others[i] > allowed
		sum += parts[i]
	}
	for i := range parts {
		parts[i] = parts[i] * count / sum
	}
	return parts
}

// otherLoad returns the load of other types on a node. Their messages count like this type's average one.
func (c *cluster) otherLoad(r resource, n *node) float64 {
	switch l := &c.s.Nodes[n.index].Load; r {
	case traffic:
		if c.leveled { // nothing says what their messages are worth
			return 0
		}
		return float64(float64(l.OtherRate.Or(0)) / smoothedUnit * c.perMessage)
	case storage:
		return float64(l.OtherBytes.Or(0))
	default:
		return 0
	}
}

// turns is one in how many calls may move a hot shard away from other types. They decide at the same time, and must not
// all leave for the same node.
const turns = 3

// separate moves a shard that is too hot for any node away from the load of other types, which no share can make up
// for. If it returns a reason, the call ends with that.
func (r *search) separate() (reason string) {
	if !r.smoothed || !slices.ContainsFunc(r.nodes, func(n *node) bool { return r.holdsHot(traffic, n) }) {
		return ""
	}
	var level, worst float64
	var from *node
	for _, n := range r.nodes {
		other := r.otherLoad(traffic, n)
		level += (other + r.held(n)[traffic]) / float64(len(r.nodes))
		if x := (other + r.peak(traffic, n)) / n.weight; other > 0 && x > worst && r.holdsHot(traffic, n) {
			from, worst = n, x
		}
	}
	margin := max(2*r.tolerance*level, r.noise(traffic, 1))
	if from == nil || from.doubted || worst < level+margin {
		return ""
	}
	shard := r.tally[from.index].busiest
	if r.owners[shard] != uint32(from.index) || !r.movable(shard) || r.age != nil && r.age[shard] < gaugeSeconds {
		return ""
	}
	var p piece
	r.weigh(&p, shard)
	random := r.s.Seed * 0x9e3779b97f4a7c15 >> 32
	var to *node
	var least float64
	for i := range r.nodes {
		n := r.nodes[(uint64(i)+random/turns)%uint64(len(r.nodes))] // nodes that are about equal take turns
		x := (r.otherLoad(traffic, n) + r.peak(traffic, n) + r.peak(traffic, from)) / n.weight
		if x > worst-margin || n.weight < from.weight || r.holdsHot(traffic, n) || !n.fits(&p) || !r.pays(&p, from, n) {
			continue
		}
		if p.standbys.on(n.index) {
			x -= margin
		}
		if to == nil || x < least-margin/4 {
			to, least = n, x
		}
	}
	if to == nil {
		return ""
	}
	reason = r.name(from) + " has " + percentText(100*worst/level) + " of its share of the traffic of all types"
	if random%turns != 0 {
		return reason + "; waiting for the turn of this type"
	}
	r.record(&p, to, reason)
	return reason
}
