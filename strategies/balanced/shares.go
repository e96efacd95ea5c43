package balanced

import "math"

const (
	// largePart is the part of a fair share above which a shard is large.
	largePart = 0.25
	// noiseDeviations is how many standard deviations of a message count are taken for noise.
	noiseDeviations = 4
	// minCountNoise is the least noise of a rate that is not smoothed, in messages a second.
	minCountNoise = 50
	// dearMessage is the most handler time, in microseconds, that a message of min_rate stands for.
	dearMessage = 1000
	// A type is coarse with fewer shards a node than this, or than it has nodes. Its search often changes its mind, so
	// the moves of one call bind the next ones; see baseline.go.
	fewShards = 16
	// A coarse type on so many nodes is sparse. Some nodes are then full in one resource and cannot reach their share
	// of the other, which the cluster can afford. Underload has no steep penalty, or it would be traded for overload.
	manyNodes = 12
	// refinements bounds the iterations that look for a level. Each gets closer, and two are usually exact.
	refinements = 6
)

// setShares computes each node's share and its excess over it.
func (c *cluster) setShares(total load) {
	for r := range resources {
		c.level[r] = total[r] / float64(len(c.nodes))
	}
	c.coarse = c.level[count] < max(fewShards, float64(len(c.nodes)))
	c.sparse = c.coarse && len(c.nodes) >= manyNodes
	for _, r := range measured {
		c.findHot(r, total[r])
	}
	c.setUnits()
	held, pinned, large := c.sumLayers()
	for r := range resources {
		c.divide(r, held, pinned)
	}
	c.moving = c.smoothed && c.movedWithin(alertSeconds)
	c.settling = c.leveled && c.noise(traffic, 1)*c.unit[traffic] < c.tolerance && c.movedWithin(settlingSeconds)
	c.alert = (c.moving || c.trend.fresh) && !c.memo.fluctuates()
	for i, n := range c.nodes {
		for r := range resources {
			n.excess[whole][r] = (held[i][r] - n.share[r]) * c.unit[r]
			n.excess[bulky][r] = (large[i][r] - n.share[r]) * c.unit[r]
		}
		c.setSlack(n)
		n.add(&piece{}, 1) // sets the penalties
	}
}

// figure returns a shard's load in one of the measured resources.
func (c *cluster) figure(r resource, shard uint32) float64 {
	rate, bytes := c.figures(shard)
	if r == traffic {
		return float64(rate)
	}
	return float64(bytes)
}

// peak returns the load of a node's largest shard in one of the measured resources.
func (c *cluster) peak(r resource, n *node) float64 {
	if r == traffic {
		return float64(c.tally[n.index].peakRate)
	}
	return float64(c.tally[n.index].peakBytes)
}

// holdsHot reports whether a node has a shard that is too hot for any node.
func (c *cluster) holdsHot(r resource, n *node) bool { return c.peak(r, n) > max(c.hot[r], c.large[r]) }

// findHot lowers the level until the shards that exceed the largest node's share are counted as just filling it. The
// other nodes then share the rest among themselves, and are not measured against a load that they cannot take.
func (c *cluster) findHot(r resource, total float64) {
	heaviest := 0.0
	for _, n := range c.nodes {
		heaviest = max(heaviest, n.weight)
	}
	c.hot[r] = c.level[r] * heaviest
	for range refinements {
		rest, weight := total, float64(len(c.nodes))
		for _, n := range c.nodes {
			if c.peak(r, n) <= c.hot[r] {
				continue
			}
			for _, shard := range n.sample {
				if x := c.figure(r, shard); x > c.hot[r] {
					rest, weight = rest-x, weight-heaviest
				}
			}
		}
		if weight < 1e-9 || rest/weight >= c.level[r] {
			return
		}
		c.level[r] = positive(rest) / weight
		c.hot[r] = c.level[r] * heaviest
	}
}

// noise returns the deviation from its share that means nothing on a node of that weight. A rate that is not smoothed
// is a count over one second, so it varies by its square root, and each shard's is rounded down.
func (c *cluster) noise(r resource, weight float64) float64 {
	switch r {
	case traffic:
		if c.smoothed {
			chance := noiseDeviations * c.deviation(slowVariance, c.level[traffic]*weight)
			return float64(max(float64(c.minRate)*min(c.perMessage, dearMessage), chance))
		}
		chance := noiseDeviations * math.Sqrt(c.level[traffic]*weight)
		return max(float64(c.minRate), minCountNoise, chance) + float64(c.level[count]*weight)
	case storage:
		return float64(c.minBytes)
	default:
		return 0
	}
}

// setUnits scales each resource so that its noise stays within the tolerance. Shard counts fade in as both resources
// sink into their noise, so there is no threshold at which the goal would flip.
func (c *cluster) setUnits() {
	signal := 0.0
	for _, r := range measured {
		noise := c.noise(r, 1)
		c.large[r] = max(largePart*c.level[r], noise)
		if r == traffic && c.leveled { // a shift looks like noise for a while, and counts must not undo its correction
			noise = float64(c.minRate)
		}
		c.unit[r] = 1 / max(c.level[r], noise/c.tolerance, 1)
		signal = max(signal, c.level[r]*c.unit[r])
	}
	c.unit[count] = positive(1-float64(2*signal)) / max(c.level[count], 1)
}

// sumLayers returns, in the order of c.nodes, the load of all shards and of the pinned ones as the whole layer counts
// it, and the load of the bulky layer. It also lists each layer's shards.
func (c *cluster) sumLayers() (held, pinned, large []load) {
	held, pinned, large = make([]load, len(c.nodes)), make([]load, len(c.nodes)), make([]load, len(c.nodes))
	// Integer sums do not depend on the order of the pins.
	type sums struct{ rate, bytes, cappedRate, cappedBytes, shards uint64 }
	pins := make([]sums, len(c.byIndex))
	hotRate, hotBytes := uint64(c.hot[traffic]), uint64(min(c.hot[storage], maxBytes))
	for _, pin := range c.s.Pinned {
		if owner := c.owners[pin.Shard]; uint(owner) < uint(len(pins)) {
			p := &pins[owner]
			rate, bytes := c.figures(pin.Shard)
			p.rate, p.bytes, p.shards = p.rate+rate, p.bytes+bytes, p.shards+1
			p.cappedRate, p.cappedBytes = p.cappedRate+min(rate, hotRate), p.cappedBytes+min(bytes, hotBytes)
		}
	}
	for i, n := range c.nodes {
		p := &pins[n.index]
		held[i], large[i] = c.held(n), load{float64(p.rate), float64(p.bytes)}
		pinned[i] = load{float64(p.cappedRate), float64(p.cappedBytes), float64(p.shards)}
		n.shards[whole] = n.sample
		if c.peak(traffic, n) <= min(c.large[traffic], c.hot[traffic]) &&
			c.peak(storage, n) <= min(c.large[storage], c.hot[storage]) {
			continue
		}
		for _, shard := range n.sample {
			r, b := c.figures(shard)
			rate, bytes := float64(r), float64(b)
			held[i][traffic] -= positive(rate - c.hot[traffic])
			held[i][storage] -= positive(bytes - c.hot[storage])
			if (rate > c.large[traffic] || bytes > c.large[storage]) && !c.pinned.has(shard) {
				large[i][traffic] += rate
				large[i][storage] += bytes
				n.shards[bulky] = append(n.shards[bulky], shard)
			}
		}
	}
	return held, pinned, large
}

// divide sets the shares of one resource in proportion to the parts. A node cannot get below its pinned load, nor
// above what it holds if its disk is nearly full, so the others make up the difference.
func (c *cluster) divide(r resource, held, pinned []load) {
	level, total := c.level[r], float64(c.level[r]*float64(len(c.nodes)))
	parts := c.parts(r)
	for range refinements {
		rest, weight, bound := total, 0.0, false
		for i, n := range c.nodes {
			n.share[r] = level * parts[i]
			switch {
			case pinned[i][r] > n.share[r]:
				n.share[r], rest, bound = pinned[i][r], rest-pinned[i][r], true
				if r != count && (pinned[i][r]-float64(c.level[r]*parts[i]))*c.unit[r] > n.weight/2 {
					n.overloadedByPins = true
				}
			case n.room < 0 && held[i][r] < n.share[r]:
				n.share[r], rest, bound = held[i][r], rest-held[i][r], true
			default:
				weight += parts[i]
			}
		}
		if !bound || weight == 0 || positive(rest)/weight == level {
			return
		}
		level = positive(rest) / weight
	}
}
