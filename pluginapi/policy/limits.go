package policy

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// readLimits reads the limits in their order of rank: the host's own, the hard ones, and then the others.
func (t *state) readLimits() {
	if t.needsMaxShards() {
		c := t.readLimit(Limit{Of: Shards, Most: Each(t.s.MaxShards), Hard: true})
		c.label, c.ofHost = "worker.max_shards", true
		t.addLimit(c)
	}
	for _, hard := range [...]bool{true, false} {
		if !hard {
			t.unknownHard = slices.Clone(t.unknown)
		}
		for i, l := range t.Limit {
			if l.Hard == hard {
				c := t.readLimit(l)
				c.label = pluginapi.TermLimit.Label(l.Name, i)
				t.addLimit(c)
			}
		}
	}
}

// needsMaxShards reports whether the host limits the shards of a node, and the policy's own limits do not cover that.
func (t *state) needsMaxShards() bool {
	covers := func(l Limit) bool {
		exceeds := func(n int) bool { return l.Most(&t.s.Nodes[n]) > t.s.MaxShards }
		return l.Hard && l.Of == Shards && l.Shards == nil && !slices.ContainsFunc(t.s.Candidates, exceeds)
	}
	return t.s.MaxShards > 0 && len(t.Limit) < maxLoads && !slices.ContainsFunc(t.Limit, covers)
}

// readLimit gives a limit a bit in a breach, or a higher one if it is hard or all nodes together can meet it.
func (t *state) readLimit(l Limit) column {
	c := t.readColumn(l.Of, l.Shards, isMetric(l.Of) && t.s.Load.Metric(l.Of) == nil)
	c.most, c.leaving = make([]int64, len(t.fails)), make([]int64, len(t.fails))
	for _, b := range t.s.Busy {
		if owner := t.s.Owners[b.Shard]; owner != none && b.Target != pluginapi.NoTarget && b.Target != int(owner) {
			c.leaving[owner] += c.of(b.Shard)
		}
	}
	shift, factor := 0, int64(1)
	switch l.Of {
	case Bytes:
		shift = 10
	case Traffic:
		factor = 1000
	}
	_, scale := t.s.Load.Scaled(l.Of)
	for _, n := range t.s.Candidates {
		most := l.Most(&t.s.Nodes[n])
		if scale == pluginapi.WholeScale {
			c.most[n] = int64(min(most>>shift, 1<<46)) * factor
		} else {
			c.most[n] = int64(min(scale.Of(most), 1<<56))
		}
	}
	if c.guessed {
		t.limitToShares(&c)
	}
	excess, noise := c.total, c.total*int64(t.Tolerance)/200
	var held, capacity float64
	for _, n := range t.s.Candidates {
		if t.fails[n]&t.common >= required {
			continue
		}
		held, capacity = held+float64(c.used[n]), capacity+float64(c.most[n])
		if excess > -noise {
			excess -= c.most[n]
		}
	}
	c.meanFill = held / max(capacity, 1)
	c.bit, c.marginal = 1<<(maxLoads-1-len(t.limits)), !l.Hard && c.measured && -noise < excess && excess < noise
	if excess <= 0 || l.Hard {
		c.bit <<= maxLoads
	}
	if l.Hard && !c.guessed { // shares are no reason to leave a shard without an owner
		t.hard |= c.bit
	}
	return c
}

// addLimit appends a limit. It outranks an earlier one only if it can be met and that one cannot. Where noise decides
// this, the two are peers: a move for one must not break the other, or a later one would undo it.
func (t *state) addLimit(c column) {
	for r := range t.limits {
		l := &t.limits[r]
		if l.marginal && (c.marginal || c.bit >= 1<<maxLoads) || c.marginal && l.bit < 1<<maxLoads {
			l.peers, c.peers = l.peers|c.bit, c.peers|l.bit
		}
	}
	t.limits = append(t.limits, c)
}

// free returns how much more a node may take, or -1 if it is over the limit. A measured load leaves the tolerance free,
// or noise would push shards out again. A moving shard takes room on both of its nodes.
func (t *state) free(c *column, n int) int64 {
	switch {
	case c.used[n] > c.most[n]:
		return -1
	case c.measured:
		return max(c.most[n]-c.most[n]*int64(t.Tolerance)/100-c.used[n]-c.leaving[n], 0)
	}
	return max(c.most[n]-c.used[n]-c.leaving[n], 0)
}

// needed returns how much a node must have free for a shard, or -1 if the limit is not for that shard.
func (c *column) needed(shard uint32) int64 {
	amount := c.of(shard)
	if amount == 0 && c.only != nil && !c.only(shard) {
		return -1
	}
	return amount
}

// divisor returns a node's limit as a number above 0.
func (c *column) divisor(n int) float64 {
	if c.most[n] == 0 {
		return rounding
	}
	return float64(c.most[n])
}

// fill returns the multiple of its limit that a node holds.
func (c *column) fill(n int) float64 { return float64(c.used[n]) / c.divisor(n) }

// ceiling returns the most important limit in a breach on some node, or 0. A shard may leave for a node where it breaks
// that limit too, but only if that node stays below the returned fill. It may not break the limit's peers there.
func (t *state) ceiling(breach uint32, n int) (bit, peers uint32, fill float64) {
	for r := 0; breach&overLimit != 0 && r < len(t.limits); r++ {
		if c := &t.limits[r]; breach&c.bit > bit {
			bit, peers, fill = c.bit, c.peers, c.fill(n)/(1+t.margin(c.measured))
		}
	}
	return bit, peers, fill
}

// hasOwnLimit reports whether a shard counts in a limit that selects shards.
func (t *state) hasOwnLimit(shard uint32) bool {
	for r := range t.limits {
		if t.limits[r].only != nil && t.limits[r].of(shard) > 0 {
			return true
		}
	}
	return false
}

// exceeds returns the limits that a node would exceed if it took a shard now. That may use its reserve.
func (t *state) exceeds(shard uint32, n int) (limits uint32) {
	for r := range t.limits {
		c := &t.limits[r]
		if amount := c.needed(shard); amount >= 0 && c.used[n]+c.leaving[n]+amount > c.most[n] {
			limits |= c.bit
		}
	}
	return limits
}

// worstLimit returns the index of the most important limit that a node is over, or -1.
func (t *state) worstLimit(n int) int {
	worst := -1
	for r := range t.limits {
		if c := &t.limits[r]; c.used[n] > c.most[n] && (worst < 0 || c.bit > t.limits[worst].bit) {
			worst = r
		}
	}
	return worst
}

// isOverHardLimit reports whether a node exceeds a hard limit with all that is on it or on its way there.
func (t *state) isOverHardLimit(n int) bool {
	for r := range t.limits {
		if c := &t.limits[r]; c.bit&t.hard != 0 && c.used[n]+c.leaving[n] > c.most[n] {
			return true
		}
	}
	return false
}
