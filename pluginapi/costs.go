package pluginapi

// averageCost is the cost of an average shard, if a metric weighs them.
const averageCost = 100

// Costs counts shards by a metric. An average shard then costs about 100 and an idle one 1, whatever the metric's unit.
// If the shards have no such metric, each costs 1.
type Costs struct {
	// Held is the cost of each node's shards, by node index. Like Placement, it counts a handoff at its target.
	Held []int
	// Unknown says of each node whether the figure of one of its shards is missing. Such a shard counts as an average
	// one. That is good enough to allocate, but a rebalance should leave the node alone.
	Unknown []bool
	// Average is the cost of an average shard.
	Average int

	values []uint32
	scale  float64
}

// Costs weighs the shards by a metric, or counts them if its name is empty. p must be as Placement made it.
func (p *Placement) Costs(metric string) *Costs {
	s := p.s
	c := &Costs{Held: make([]int, len(s.Nodes)), Unknown: make([]bool, len(s.Nodes)), Average: 1}
	c.values, _ = s.Load.Scaled(metric)
	if c.values == nil {
		copy(c.Held, p.Counts)
		for i := 0; metric != "" && i < len(s.Nodes); i++ { // a new leader has not heard of any metric yet
			c.Unknown[i] = s.Nodes[i].Load.Shards.Known && !s.Nodes[i].Load.Rate.Known
		}
		return c
	}
	var sum, known uint64
	for _, v := range c.values {
		if v != UnknownLoad {
			sum, known = sum+uint64(v), known+1
		}
	}
	if sum > 0 {
		c.Average, c.scale = averageCost, float64(averageCost*known)/float64(sum)
	}
	for shard, owner := range s.Owners {
		if owner != NoOwner {
			c.Held[owner] += c.Of(uint32(shard))
			c.Unknown[owner] = c.Unknown[owner] || c.values[shard] == UnknownLoad
		}
	}
	for _, b := range s.Busy {
		if b.Target == NoTarget {
			continue
		}
		c.Held[b.Target] += c.Of(b.Shard)
		if owner := s.OwnerOf(b.Shard); owner != NoTarget {
			c.Held[owner] -= c.Of(b.Shard)
		}
	}
	return c
}

// Of returns the cost of a shard.
func (c *Costs) Of(shard uint32) int {
	switch {
	case c.values == nil:
		return 1
	case c.values[shard] == UnknownLoad:
		return c.Average
	}
	return 1 + int(float64(c.values[shard])*c.scale)
}

// Margin returns by how much a move must leave its target below what the node holds now. Without it, the noise of a
// metric would keep shards moving. It is 0 if shards are only counted.
func (c *Costs) Margin(node int) int {
	if c.values == nil {
		return 0
	}
	return c.Held[node] / 16
}
