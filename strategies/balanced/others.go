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
		return float64(float64(l.OtherRate.Or(0)) / smoothedUnit * c.perMessage)
	case storage:
		return float64(l.OtherBytes.Or(0))
	default:
		return 0
	}
}
