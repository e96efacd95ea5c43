package scheduler

import (
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// No strategy chooses where a follower is copied to, so the scheduler checks the disks itself. A node reports its free
// space only as the bytes arrive, so a copy in progress counts with its whole size.

// incomingBytes has the size of the type's copies to each node that have not ended.
type incomingBytes map[sharding.Member]float64

// sizeOf returns the size of a shard when the budget was last measured, or 0 if it was not known.
func (b *budget) sizeOf(i uint32) float64 {
	if sizes := b.sizes; int(i) < len(sizes) && sizes[i] != pluginapi.UnknownBytes {
		return float64(sizes[i])
	}
	return 0
}

// incoming returns the copies for moves of owners, and for standbys that follow.
func (c *colocator) incoming() incomingBytes {
	v, bytes := c.view, incomingBytes{}
	add := func(i uint32) {
		if in, planned := c.standbys.admittedMove(i); planned {
			bytes[in.Target] += c.budget.sizeOf(i)
		} else if store := v.Shard(i).Copies.Joiner(); !store.IsZero() {
			bytes[v.NodeWith(store).Member] += c.budget.sizeOf(i)
		}
	}
	v.Charge(len(c.moves.moving)+len(c.joining), CostOfRecord)
	for i := range c.moves.moving { // unordered: sums of whole numbers
		add(i)
	}
	for i := range c.joining { // unordered: likewise
		if _, counted := c.moves.moving[i]; !counted {
			add(i)
		}
	}
	return bytes
}

// hasSpace reports whether the target of an intent has the shard's state, or space for it.
func (b *budget) hasSpace(incoming incomingBytes, in *Intent) bool {
	return !b.view.needsCopy(in) || incoming[in.Target]+b.sizeOf(in.Shard) <= b.view.DiskSpace(in.Target)
}
