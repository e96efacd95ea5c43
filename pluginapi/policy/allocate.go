package policy

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// allocate places the shards with the most important terms first, and then the largest.
func (t *search) allocate(shards []uint32) pluginapi.Homes {
	homes := pluginapi.Homes{Nodes: make([]int, len(shards))}
	t.Tolerance = 0 // a shard without an owner may fill a node to its limit
	t.allocating = true
	reserved := t.reservedHomes()
	t.closeUnknown()
	t.build(slices.Clone(t.s.Candidates))
	order, need := make([]int, 0, len(shards)), make([]cost, len(shards))
	for i, shard := range shards {
		if node, is := reserved[shard]; is {
			homes.Nodes[i] = node
			if node == pluginapi.NoTarget {
				setReason(&homes, i, "it changes places with a shard that is still stopping")
			}
			continue
		}
		node, kept := t.p.Kept(shard)
		homes.Nodes[i] = node
		if !kept {
			order, need[i] = append(order, i), cost{breach: t.rulesOf(shard), load: t.selectShard(shard)}
			if t.hasOwnLimit(shard) {
				need[i].breach |= overLimit
			}
		} else if node != pluginapi.NoTarget && t.exceeds(shard, node)&t.hard == 0 { // or the host refuses it
			t.add(shard, node, 1)
		}
	}
	slices.SortFunc(order, func(a, b int) int {
		switch {
		case need[b].less(need[a]):
			return -1
		case need[a].less(need[b]):
			return 1
		}
		return a - b
	})
	for k, i := range order {
		later := t.steps - t.steps/(len(order)-k) // for the later shards
		t.steps -= later
		t.selectShard(shards[i])
		homes.Nodes[i] = t.find(cost{breach: required})
		if t.best != pluginapi.NoTarget {
			t.add(shards[i], t.best, 1)
		}
		t.steps += later
	}
	t.explainWaits(&homes, shards, order)
	return homes
}

// reservedHomes returns the node that is reserved for each of some shards, or NoTarget while it has to wait for its
// partner. It cancels the reservations that cannot be used, so those shards are allocated like any other.
func (t *search) reservedHomes() map[uint32]int {
	homes := map[uint32]int{}
	for _, r := range t.memo.reservations {
		_, asked := slices.BinarySearch(t.asked, r.shard)
		switch {
		case !asked:
		case r.isBlocked(t.actual) && t.s.Owners[r.shard] == none && t.s.Now <= r.since+partnerTimeout:
			homes[r.shard] = pluginapi.NoTarget
		case !r.isBlocked(t.actual) && t.s.IsCandidate(r.to) && t.brokenRules(r.shard, r.to) < required &&
			!t.isOverHardLimit(r.to):
			homes[r.shard] = r.to
		case !r.released && t.s.Owners[r.shard] == none && t.isOverHardLimit(r.to): // more shards have to leave
		default:
			t.add(r.shard, r.to, -1)
			t.at[r.shard] = none
		}
	}
	return homes
}
