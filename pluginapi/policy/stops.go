package policy

import "github.com/droverhq/drover/pluginapi"

// This file stops shards whose node has grown past a hard limit.

// stopExcess adds moves to no node until a node is within its hard limits, once none of its shards fits elsewhere.
// It begins only beyond the tolerance. An allocation fills a node to the limit, so noise would keep stopping shards.
func (t *search) stopExcess(n int, moves []pluginapi.Move, most int) []pluginapi.Move {
	for r := 0; t.s.Stoppable && !t.unknown[n] && r < len(t.limits); r++ {
		c := &t.limits[r]
		if c.bit&t.hard == 0 || c.ofHost || c.used[n] <= c.most[n] {
			continue
		}
		stopping, reserved := t.absent(c, n)
		absent := stopping + reserved
		if float64(c.used[n]-absent) <= float64(c.most[n])*(1+t.margin(c.measured)) {
			continue
		}
		for len(moves) < most && c.used[n]-absent > c.most[n] && t.steps > 0 {
			link := t.smallestRelief(c, n, c.used[n]-absent-c.most[n])
			if link == nil {
				break
			}
			shard, reason := *link, "its node is over "+c.label+", and no other has room"
			*link, t.fails[n] = t.next[shard], t.fails[n]|closed
			moves = append(moves, pluginapi.Move{Shard: shard, Target: pluginapi.NoTarget, Reason: reason})
			t.add(shard, n, -1)
		}
	}
	return moves
}

// isOversized reports whether the first shard of a node's list alone exceeds a hard limit there.
func (t *search) isOversized(n int) bool {
	r := t.worstLimit(n)
	return r >= 0 && t.limits[r].bit&t.hard != 0 && t.limits[r].of(t.first[n]) > t.limits[r].most[n]
}

func (t *search) fitsElsewhere(shard uint32) bool {
	t.selectShard(shard)
	t.worst, t.peers = 0, 0
	return t.find(cost{breach: required}) != pluginapi.NoTarget
}

// awaitsStop reports whether a node is over a hard limit only by shards that are stopping.
func (t *search) awaitsStop(n int) bool {
	r := t.worstLimit(n)
	if r < 0 || t.limits[r].bit&t.hard == 0 || t.broken[n] >= required {
		return false
	}
	c := &t.limits[r]
	stopping, _ := t.absent(c, n)
	return c.used[n]-stopping <= c.most[n]
}

// absent returns what a node counts of a limit for shards that are stopping, and for reservations.
func (t *search) absent(c *column, n int) (stopping, reserved int64) {
	t.steps -= len(t.s.Busy) / sizesPerStep
	reservations := len(t.s.Busy) - len(t.actual.Busy)
	for k, b := range t.s.Busy {
		if k < reservations && b.Target == n {
			reserved += c.of(b.Shard)
		} else if b.Target == pluginapi.NoTarget && t.s.Owners[b.Shard] == uint32(n) && t.at[b.Shard] == uint32(n) {
			stopping += c.of(b.Shard)
		}
	}
	return stopping, reserved
}

// smallestRelief returns the link to the smallest shard of a node that covers an excess, or else to its largest.
func (t *search) smallestRelief(c *column, n int, excess int64) (best *uint32) {
	size, seen := int64(0), 0
	for link := &t.first[n]; *link != none && seen < mostShards; link, seen = &t.next[*link], seen+1 {
		amount := c.of(*link)
		if amount > c.most[n] { // it has to leave in any case
			return link
		}
		if size < excess && amount > size || amount >= excess && amount < size {
			best, size = link, amount
		}
	}
	t.steps -= 1 + seen/sizesPerStep
	return best
}
