package balanced

import (
	"math"
	"strconv"
)

var resourceNames = [resources]string{traffic: "traffic", storage: "bytes", count: "shards"}

func (c *cluster) resourceName(r resource) string {
	if r == traffic && c.leveled {
		return c.metric
	}
	if r == traffic && c.timed {
		return "handler time"
	}
	if r == traffic && c.expensive {
		return "traffic, weighted by handler time"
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
	if exception := c.exceptionText(); exception != "" {
		return "balanced: as far as possible, since " + exception
	}
	if c.unit[count] > 0 {
		return "balanced: load is too low to measure well, so shard counts are considered too"
	}
	return "balanced: every node is near its share of traffic and bytes"
}

// exceptionText names load that is above its node's fair share, and that the shares leave out because no move can
// spread it. It returns "" if there is none.
func (c *cluster) exceptionText() string {
	for _, r := range measured {
		var worst *node
		for _, n := range c.nodes {
			if c.surplus(r, n) > n.slack[r] && (worst == nil || c.peak(r, n) > c.peak(r, worst)) {
				worst = n
			}
		}
		if worst != nil {
			return "a shard on " + c.name(worst) + " alone exceeds any node's share of " + c.resourceName(r)
		}
	}
	for _, n := range c.nodes {
		if n.overloadedByPins {
			return "the shards that are pinned to " + c.name(n) + " exceed its share"
		}
	}
	return ""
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
	text := c.name(n) + " has " + percentText(percent) + " of its share of " + c.resourceName(r)
	if n.yields[r] {
		text += ", which is lowered for the load of other types"
	}
	return text
}

func percentText(percent float64) string {
	return strconv.Itoa(int(min(positive(percent)+0.5, 1e9))) + "%"
}

// slowText says why a slow node gives shards away.
func (c *cluster) slowText(n *node) string {
	times := strconv.Itoa(int(min(n.gauge.latency/c.reference.gauge.latency+0.5, 1e9)))
	return c.name(n) + " is saturated: it is " + percentText(100*n.gauge.use) + " busy, and its messages take " +
		times + " times as long as on " + c.name(c.reference) + ", including their wait"
}

// asideText names the first node that is set aside, as an addition to the reason of a plan.
func (c *cluster) asideText() string {
	if len(c.aside) == 0 {
		return ""
	}
	n := c.aside[0]
	if n.condition == unmeasured {
		return "; " + c.name(n) + " is left as it is: its " + c.metric + " is unknown"
	}
	if n.condition == failing {
		return "; " + c.name(n) + " gets no shards: " + percentText(100*n.gauge.failures) + " of its messages fail"
	}
	return "; " + c.name(n) + " is slow, and keeps only what it can handle"
}
