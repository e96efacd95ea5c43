package policy

// A rebalance looks at only a part of a large type. This file lists the shards that each node could give.

// listMovable links the movable shards of each node. The seed says where to begin, so that each gets its turn.
// A node with an unknown figure gives only those that break Require.
func (t *search) listMovable() {
	at, first, broken, fails := t.at, t.first, t.broken, t.fails
	count, next := uint32(len(at)), make([]uint32, len(at))
	shard := uint32(t.s.Seed % uint64(max(count, 1)))
	urgent := t.misplaced(shard)
	for _, shard := range urgent {
		next[shard] = none // so that the next loop skips it
	}
	urgent = append(t.crowded(shard, next), urgent...)
	for range min(len(at), mostShards*len(first)) {
		if shard == 0 {
			shard = count
		}
		shard--
		if n := at[shard]; n != none && t.p.Movable(shard) {
			if next[shard] == none {
				continue
			}
			if fails[n] != 0 {
				breach := t.rulesOf(shard) & fails[n]
				if breach < required && t.unknown[n] {
					continue
				}
				broken[n] |= breach
			}
			next[shard], first[n] = first[n], shard
		}
	}
	t.next = next
	t.listOverlooked(shard, len(at)-mostShards*len(first))
	for _, shard := range urgent {
		t.link(shard, at[shard])
	}
}

func (t *search) link(shard, n uint32) {
	t.next[shard], t.first[n], t.broken[n] = t.first[n], shard, t.broken[n]|t.rulesOf(shard)&t.fails[n]
	if len(t.spreads) > 0 {
		t.broken[n] |= t.brokenRules(shard, int(n)) &^ noShare
	}
}

// listOverlooked searches the shards that listMovable has left out for what the lists lack. A call without a move would
// otherwise look like the end of the work.
func (t *search) listOverlooked(shard uint32, left int) {
	if left <= 0 {
		return
	}
	at, wanted, added, all := t.at, make([]uint32, len(t.first)), make([]int, len(t.first)), uint32(0)
	for _, n := range t.s.Candidates {
		wanted[n] = t.overlooked(n)
		all |= wanted[n]
	}
	for ; all != 0 && left > 0; left-- {
		if shard == 0 {
			shard = uint32(len(at))
		}
		shard--
		n := at[shard]
		if n == none || wanted[n] == 0 {
			continue
		}
		fits := t.rulesOf(shard)&wanted[n] != 0 || wanted[n] >= overLimit && t.hasOwnLimit(shard)
		if fits && added[n] < mostShards/2 && t.next[shard] != none && t.p.Movable(shard) {
			t.link(shard, n)
			added[n]++
			if added[n] == mostShards/4 { // the remaining places are for shards with a breach
				wanted[n] &^= noShare
			}
		}
	}
}

// overlooked returns the preferences that only unlisted shards of a node can break, and overLimit if it is over a limit
// that selects shards. If its list is empty, it adds noShare, which is among the rules of every shard.
func (t *search) overlooked(n int) uint32 {
	if t.p.Counts[n] == 0 || t.unknown[n] && t.fails[n]&t.common < required {
		return 0
	}
	rules := t.fails[n] &^ (t.broken[n] | t.common) & (overLimit - 1)
	if t.first[n] == none {
		rules |= noShare
	}
	for r := range t.limits {
		if c := &t.limits[r]; c.only != nil && c.used[n] > c.most[n] {
			rules |= overLimit
		}
	}
	return rules
}

// misplaced returns some shards that break a requirement of their own, and could meet it. They go first in their lists,
// because a call tries only a part of a large node's shards.
func (t *search) misplaced(shard uint32) (shards []uint32) {
	if len(t.Require) == 0 {
		return nil
	}
	at, special, fails := t.at, t.special, t.fails
	for left := len(special); left > 0 && len(shards) < mostShards; left-- {
		if shard == 0 {
			shard = uint32(len(special))
		}
		shard--
		rules, n := special[shard], at[shard]
		if n != none && rules&fails[n] >= required && t.isPlaceable(rules|t.common) && t.p.Movable(shard) {
			shards = append(shards, shard)
		}
	}
	return shards
}

// crowded returns some shards that break a spread. They go first too, unless next says that they do already.
func (t *search) crowded(shard uint32, next []uint32) (shards []uint32) {
	for k := range t.spreads {
		d := &t.spreads[k]
		groups, uneven := d.group, d.uneven
		for left := len(groups); uneven != nil && left > 0; left-- {
			if shard == 0 {
				shard = uint32(len(groups))
			}
			shard--
			if !uneven[groups[shard]] {
				continue
			}
			if len(shards) >= mostShards*(k+1) {
				break
			}
			n := t.at[shard]
			if n != none && next[shard] != none && !t.unknown[n] && d.isFull(shard, n, d.domain[n]) &&
				t.p.Movable(shard) {
				shards, next[shard] = append(shards, shard), none
			}
		}
	}
	return shards
}
