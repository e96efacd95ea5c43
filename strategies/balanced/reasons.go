package balanced

import (
	"math"
	"strconv"
)

var resourceNames = [resources]string{traffic: "traffic", storage: "bytes", count: "shards"}

func (c *cluster) resourceName(r resource) string {
	if r == traffic && c.timed {
		return "handler time"
	}
	return resourceNames[r]
}

func (c *cluster) name(n *node) string { return c.s.Nodes[n.index].Name }

// balancedText is the reason of a rebalance with nothing to do.
func (c *cluster) balancedText() string {
	for _, n := range c.nodes {
		if n.doubted && math.Abs(n.excess[whole][traffic]) > n.slack[traffic] {
			return "waiting to see whether a change in traffic lasts"
		}
	}
	if c.unit[count] > 0 {
		return "balanced: load is too low to measure well, so shard counts are considered too"
	}
	return "balanced: every node is near its share of traffic and bytes"
}

// taskText describes a deviation, as in "a has 140% of its share of traffic".
func (c *cluster) taskText(t task) string {
	n, r := t.node, t.resource
	switch {
	case t.in == bulky:
		return "large shards alone exceed " + c.name(n) + "'s share of " + c.resourceName(r)
	case r != count && c.holdsHot(r, n) && t.over && n.excess[bulky][r] > 0:
		return c.name(n) + " is cleared for a shard that exceeds any node's share of " + c.resourceName(r)
	}
	percent := 100 + 100*n.excess[whole][r]/(c.unit[r]*max(n.share[r], 0.01))
	return c.name(n) + " has " + strconv.Itoa(int(min(positive(percent)+0.5, 1e9))) + "% of its share of " +
		c.resourceName(r)
}

// moveText is the reason of a move, before it is applied.
func (c *cluster) moveText(t task, o option) string {
	if c.hasStandby(o.to, o.shard) {
		return c.taskText(t) + "; the standby takes over"
	}
	return c.taskText(t)
}
