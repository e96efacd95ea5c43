package policy

import (
	"math"
	"slices"
)

// A figure may be missing for a moment, as after an election or a failed poll, or for good. One input does not show
// which, so a rebalance first waits. Its memo has the number of known figures of metrics, and the end of the wait, and
// a mark while that is the longer one. Further losses do not extend that, or a steady decline would stop all moves.

// The waits, in milliseconds. Figures that were known are more likely to come than those that never were.
const firstWait, lostWait = 20_000, 120_000

// awaitFigures updates the memo. Once the wait is over, no node counts as unknown, so the estimates decide.
func (t *state) awaitFigures() {
	m := &t.memo
	switch {
	case !slices.Contains(t.unknown, true):
		m.waitUntil, m.lost = 0, false
	case t.known < m.known && !m.lost:
		m.waitUntil, m.lost = t.s.Now+lostWait, true
	case m.waitUntil == 0:
		m.waitUntil = t.s.Now + firstWait
	case t.s.Now >= m.waitUntil:
		clear(t.unknown)
		m.lost = false
	}
	m.known = t.known
}

// closeUnknown keeps an allocation off the nodes that may be at a hard limit, while the policy waits for lost figures.
func (t *state) closeUnknown() {
	for n := 0; t.memo.lost && t.s.Now < t.memo.at+lostWait && n < len(t.unknown); n++ {
		if t.unknown[n] && t.unknownHard[n] {
			t.fails[n] |= closed
		}
	}
}

// limitToShares replaces a limit without figures by one on the number of shards. It divides those in use among the
// permitted nodes, in proportion to their limits. The remainder goes where one more shard exceeds the share least.
func (t *state) limitToShares(c *column) {
	var inUse int64
	for _, count := range c.used[:len(c.most)] {
		inUse += count
	}
	for _, shard := range t.asked {
		if t.at[shard] == none {
			inUse += c.of(shard)
		}
	}
	var capacity float64
	permitted := make([]int, 0, len(t.s.Candidates))
	for _, n := range t.s.Candidates {
		if c.most[n] > 0 && t.fails[n]&t.common < required {
			permitted, capacity = append(permitted, n), capacity+float64(c.most[n])
		}
	}
	left, excess := inUse, make([]float64, len(permitted))
	for k, n := range permitted {
		share := float64(inUse) * float64(c.most[n]) / capacity
		c.most[n], excess[k] = int64(share), math.MaxFloat64
		left -= c.most[n]
		if share > float64(c.most[n]) {
			excess[k] = float64(c.most[n]+1) / share
		}
	}
	if left > 0 && len(permitted) > 0 {
		sorted := slices.Clone(excess)
		slices.Sort(sorted)
		for k, n := range permitted {
			if excess[k] <= sorted[min(int(left), len(sorted))-1] {
				c.most[n]++
			}
		}
	}
	c.total = inUse
}
