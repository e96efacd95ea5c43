package policy

import (
	"math/bits"
	"slices"
)

// counters is a hash table of counts with 40-bit keys. A map would cost a guest several times the fuel.
type counters []uint64

// An entry is its key plus 1, followed by the count. It is 0 while it is vacant.
const countBits, countMask = 24, 1<<24 - 1

// newCounters returns a table for so many keys.
func newCounters(keys int) counters { return make(counters, 1<<bits.Len(uint(keys+keys/4+1))) }

// find returns the index at which a key is, or would be.
func (c counters) find(key uint64) uint32 {
	mask := uint64(len(c) - 1)
	i := key * 0x9e3779b97f4a7c15 >> 40 & mask
	for c[i] != 0 && c[i]>>countBits != key+1 {
		i = (i + 1) & mask
	}
	return uint32(i)
}

// add changes the count of a key, and returns its index.
func (c counters) add(key uint64, delta int64) uint32 {
	i := c.find(key)
	c[i] = (c[i] | (key+1)<<countBits) + uint64(delta)
	return i
}

// number returns the number of a key. A new key gets the one after the last.
func (c counters) number(key uint64, last *uint32) uint32 {
	i := c.add(key, 0)
	if c[i]&countMask == 0 {
		*last++
		c[i] += uint64(*last)
	}
	return uint32(c[i] & countMask)
}

// spread counts the shards of each group in each domain. Groups and domains are numbered from 1.
type spread struct {
	bit          uint32   // in a breach
	domain       []uint32 // by node
	group        []uint32 // by shard; 0 unless it counts
	most         []uint32 // by group, its even part for a domain, rounded up
	spare        []int32  // by group, how many more domains may have that part, or unbounded; nil if all are
	counts       counters // by group and domain
	uneven       []bool   // by group, whether some domain had more at first; nil if none had
	unevenGroups int
}

// unbounded is a spare that no group can use up.
const unbounded = 1 << 30

// spreadBits returns the bits of all spreads in a breach.
func (t *state) spreadBits() uint32 { return overLimit - overLimit>>len(t.spreads) }

func cell(group, domain uint32) uint64 { return uint64(group)<<16 | uint64(domain) }

func (d *spread) count(group, domain uint32) uint32 {
	return uint32(d.counts[d.counts.find(cell(group, domain))] & countMask)
}

// isFull reports whether a domain has its part of a shard's group without that shard, which is on the node at. The
// part is rounded up only for as many domains as the division leaves over, so that none stays short.
func (d *spread) isFull(shard, at, domain uint32) bool {
	group := d.group[shard]
	if group == 0 || domain == 0 {
		return false
	}
	count, most := uint32(d.counts[d.counts.find(cell(group, domain))]&countMask), d.most[group]
	if at != none && d.domain[at] == domain {
		count--
	}
	if count+1 != most || d.spare == nil || d.spare[group] > 0 {
		return count >= most
	}
	return d.spare[group] < 0 || at == none || d.count(group, d.domain[at]) != most
}

// add counts a shard on a node, or with a sign of -1 takes it away.
func (d *spread) add(shard uint32, n int, sign int64) {
	group := d.group[shard]
	if group == 0 {
		return
	}
	count := d.counts[d.counts.add(cell(group, d.domain[n]), sign)] & countMask
	if d.spare != nil && uint32(count)+uint32(bit(sign < 0)) == d.most[group] {
		d.spare[group] -= int32(sign)
	}
}

func (t *state) isSpread(shard uint32) bool {
	for k := range t.spreads {
		if t.spreads[k].group[shard] != 0 {
			return true
		}
	}
	return false
}

func (t *state) readSpread(term Spread, bit uint32) spread {
	d := spread{bit: bit, domain: make([]uint32, len(t.fails)), group: make([]uint32, len(t.at))}
	names, domains := newCounters(len(t.fails)), uint32(0)
	for n := range t.fails { // the host hides a full worker from an allocation, but its shards count
		hash := term.domain(&t.s.Nodes[n])
		d.domain[n] = names.number((hash^hash>>32)&(1<<39-1), &domains)
	}
	members := t.readGroups(&d, term)
	t.divideGroups(&d, int(domains))
	d.counts = newCounters(min(2*members, len(d.most)*int(domains))) // each shard may move once
	d.countShards(t.at)
	return d
}

// readGroups numbers the groups, and leaves their sizes in most. Unused shards are not part of a size, or the first
// shards to be used could all share a domain. It returns how many shards count.
func (t *state) readGroups(d *spread, term Spread) int {
	last := numberGroups(d.group, term.Group, term.Shards)
	d.most = make([]uint32, last+1)
	unselected := countMembers(d.most, d.group, t.at)
	for _, shard := range t.asked {
		if t.at[shard] == none {
			d.most[d.group[shard]]++
		}
	}
	return len(t.at) - unselected
}

// numberGroups returns the highest number. A group below the number of shards needs no table, which saves fuel.
//
//go:noinline
func numberGroups(groups []uint32, groupOf func(uint32) uint32, only func(uint32) bool) (last uint32) {
	var large counters
	count, further := uint32(len(groups)), uint32(len(groups))
	for shard := range groups {
		if only != nil && !only(uint32(shard)) {
			continue
		}
		var group uint32
		if groupOf != nil {
			group = groupOf(uint32(shard))
		}
		if group >= count {
			if large == nil {
				large = newCounters(len(groups))
			}
			group = large.number(uint64(group), &further) - 1
		}
		groups[shard], last = group+1, max(last, group+1)
	}
	return last
}

//go:noinline
func countMembers(sizes, groups, at []uint32) (unselected int) {
	for shard, n := range at[:len(groups)] {
		if group := groups[shard]; group == 0 {
			unselected++
		} else if n != none {
			sizes[group]++
		}
	}
	return unselected
}

// mostRuleSets bounds how often divideGroups counts domains. Further groups are divided as if they had no own rules.
const mostRuleSets = 32

// divideGroups divides each size by the domains that have a node for the group: one that has a share, and meets the
// requirements that all of its shards have.
func (t *state) divideGroups(d *spread, domains int) {
	const binding = ^(required - 1) | noShare
	var own []uint32 // by group
	if t.special != nil && len(t.Require) > 0 {
		own = slices.Repeat([]uint32{binding}, len(d.most))
		for shard, group := range d.group {
			own[group] &= t.special[shard]
		}
	}
	count := func(rules uint32) (parts uint32) {
		seen := make([]bool, domains+1)
		for _, n := range t.s.Candidates {
			if t.fails[n]&(rules|t.common)&binding == 0 && !seen[d.domain[n]] {
				seen[d.domain[n]], parts = true, parts+1
			}
		}
		return max(parts, 1)
	}
	sets, counts := []uint32{0}, []uint32{count(0)}
	partsOf := func(rules uint32) uint32 {
		k := slices.Index(sets, rules)
		if k < 0 && len(sets) < mostRuleSets {
			k, sets, counts = len(sets), append(sets, rules), append(counts, count(rules))
		}
		return counts[max(k, 0)]
	}
	most, common := d.most, counts[0]
	for group, size := range most {
		parts := common
		if own != nil && own[group] != 0 {
			parts = partsOf(own[group])
		}
		most[group] = max((size+parts-1)/parts, 1)
		if parts > 2 && size > parts && size%parts != 0 && size%parts != parts-1 { // otherwise most says it all
			if d.spare == nil {
				d.spare = slices.Repeat([]int32{unbounded}, len(most))
			}
			d.spare[group] = int32(size % parts)
		}
	}
}

//go:noinline
func (d *spread) countShards(at []uint32) {
	groups, domain, counts, most, uneven := d.group, d.domain, d.counts, d.most, make([]bool, len(d.most))
	spare := d.spare
	for shard, n := range at[:len(groups)] {
		group := groups[shard]
		if group == 0 || uint(n) >= uint(len(domain)) {
			continue
		}
		key := cell(group, domain[n])
		i := counts.find(key) // as add, which is not inlined
		entry := (counts[i] | (key+1)<<countBits) + 1
		counts[i] = entry
		count := uint32(entry & countMask)
		if count < most[group] || count == most[group] && spare == nil {
			continue
		}
		if count == most[group] {
			spare[group]--
		}
		if (count > most[group] || spare[group] < 0) && !uneven[group] {
			uneven[group], d.uneven, d.unevenGroups = true, uneven, d.unevenGroups+1
		}
	}
}
