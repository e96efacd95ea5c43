package balanced

import (
	"math"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

const (
	// shortlist is how many of the least loaded nodes are tried for a shard, besides its standbys.
	shortlist = 7
	// minCountPart is how much shard counts matter at least, so that shards without load are spread too.
	minCountPart = 0.1
	// newCountPart is how much they matter for shards of unknown load. It is about the root of steepness.
	newCountPart = 4
)

// request is a shard that needs a node. Larger ones sort first, and equal ones in the order of the call. It is an
// integer because a comparison function would cost a million units of fuel.
type request uint64

func newRequest(position int, size float64) request {
	return request(^math.Float32bits(float32(size)))<<32 | request(position)
}

func (q request) position() int { return int(uint32(q)) }

func allocate(s *pluginapi.Snapshot, set settings, shards []uint32) pluginapi.Homes {
	homes := pluginapi.Homes{Nodes: slices.Repeat([]int{pluginapi.NoTarget}, len(shards))}
	if len(s.Candidates) == 0 {
		homes.Reason = "no candidates"
		return homes
	}
	homes.Reasons = make([]string, len(shards))
	c := newCluster(s, set, nil, shards)
	c.emphasiseCounts(shards)

	requests := make([]request, 0, len(shards))
	var p piece
	for i, shard := range shards {
		c.weigh(&p, shard)
		index, kept := c.placement.Kept(shard)
		if !kept {
			requests = append(requests, newRequest(i, p.load[whole][traffic]+p.load[whole][storage]))
		} else if homes.Nodes[i] = index; index != pluginapi.NoTarget && c.owners[shard] != uint32(index) &&
			c.byIndex[index] != nil {
			c.byIndex[index].add(&p, 1)
		}
	}
	slices.Sort(requests)

	queue := newQueue(c)
	for _, q := range requests {
		c.weigh(&p, shards[q.position()])
		n, reason := c.home(&p, queue.heap[:min(len(queue.heap), shortlist)])
		n.add(&p, 1)
		n.room -= c.copied(p.shard, n)
		queue.update(n)
		homes.Nodes[q.position()], homes.Reasons[q.position()] = n.index, reason
	}
	return homes
}

// emphasiseCounts makes shard counts matter most if a shard's load is unknown. A new shard reports no load for a
// while, so the least loaded node would otherwise get all of them.
func (c *cluster) emphasiseCounts(shards []uint32) {
	part := minCountPart
	if slices.ContainsFunc(shards, c.estimated) {
		part = newCountPart
	}
	c.unit[count] = max(c.unit[count], part/max(c.level[count], 1))
	others := c.s.OtherShards(c.placement)
	for _, n := range c.nodes {
		n.excess[whole][count] = (c.held(n)[count] - n.share[count]) * c.unit[count]
		if c.holdsHot(traffic, n) || c.holdsHot(storage, n) { // it has few shards for a reason
			n.excess[whole][count] = positive(n.excess[whole][count])
		}
		n.add(&piece{}, 1) // sets the penalties
		if others != nil {
			n.others = others[n.index]
		}
	}
}

// home chooses a shard's node: a standby if that has the capacity, else the one whose penalty rises least. A node
// without room on its disk is the last resort, since the shard has to go somewhere.
func (c *cluster) home(p *piece, indices []int) (best *node, reason string) {
	l := &p.load[whole]
	least, fits := 0.0, false
	for _, index := range &p.standbys {
		if index == pluginapi.NoOwner {
			continue
		}
		if n := c.byIndex[index]; n != nil && n.room >= 0 && n.takes(l) {
			if rise := n.penaltyWith(whole, l, 1) - n.penalty[whole]; best == nil || rise < least {
				best, least = n, rise
			}
		}
	}
	if best != nil {
		return best, "the standby takes over"
	}
	for _, index := range indices {
		n := c.byIndex[index]
		rise, roomy := n.penaltyWith(whole, l, 1)-n.penalty[whole], n.fits(p)
		const tie = 1e-12 // rounding
		better := rise < least-tie || rise <= least+tie && best != nil && n.precedes(best)
		if best == nil || roomy && !fits || roomy == fits && better {
			best, least, fits = n, rise, roomy
		}
	}
	if !fits {
		return best, "least loaded; disks are nearly full"
	}
	return best, "least loaded"
}

// takes reports whether the node stays within its slack with a load added.
func (n *node) takes(l *load) bool {
	e := &n.excess[whole]
	return e[traffic]+l[traffic] <= n.slack[traffic] && e[storage]+l[storage] <= n.slack[storage] &&
		e[count]+l[count] <= n.slack[count]
}

// precedes breaks ties by the shards of other types: a dozen types of one shard would else share the first node.
func (n *node) precedes(m *node) bool {
	if n.others != m.others {
		return float64(n.others)*m.weight < float64(m.others)*n.weight
	}
	return n.index < m.index
}
