package policy

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// This file makes room for shards that wait without an owner.

// unowned returns some shards that wait for an owner because no permitted node has room. If shards are not stoppable,
// one without an owner may just be unused.
func (e *pairing) unowned() (offers []offer) {
	if !e.s.Stoppable || e.special == nil && e.hard == 0 || e.p.Homed >= e.present ||
		len(e.memo.reservations) >= mostReservations/2 {
		return nil
	}
	shard := uint32(e.s.Seed % uint64(len(e.at)))
	for left, tried := len(e.at), 0; left > 0 && tried < mostUnowned; left-- {
		if shard == 0 {
			shard = uint32(len(e.at))
		}
		shard--
		if e.at[shard] != none || e.hard == 0 && e.special[shard] < required || !e.p.Movable(shard) {
			continue
		}
		o := e.newOffer(shard, required)
		e.worst, e.peers, tried = 0, 0, tried+1
		if e.find(cost{breach: overLimit}) == pluginapi.NoTarget && !e.isSkipped(shard) {
			offers = append(offers, o)
		}
	}
	return offers
}

// findEvictions looks for the node from which the fewest shards have to leave before a shard without an owner fits.
// The pair has only the first of them. Its reservation takes that node over the limit, so single moves do the rest.
func (e *pairing) findEvictions(x *offer) {
	candidates, reserved, fewest := e.s.Candidates, e.steps-e.steps/4, mostOffers+1
	start := int(e.s.Seed % uint64(len(candidates)))
	for k := 0; k < len(candidates) && e.steps > reserved && (k < enoughPartners || e.found.x == nil); k++ {
		b := candidates[(start+k)%len(candidates)]
		e.steps--
		if e.engaged[b] || e.unknown[b] || e.brokenRules(x.shard, b) >= required {
			continue
		}
		first, count := e.evict(x, b)
		if first == nil || count >= fewest {
			continue
		}
		p := pair{x: x, y: first, a: pluginapi.NoTarget, b: b, c: first.alternative}
		p.price = e.priceOf(first, p.c)
		if p.price <= e.affordable {
			e.found, fewest = p, count
		}
	}
}

// evict returns the first of some shards that can leave a node to make room for x, and their number, or nil.
func (e *pairing) evict(x *offer, b int) (first *offer, count int) {
	var lacking [maxLoads]int64
	for r := range e.limits {
		c := &e.limits[r]
		if x.amount[r] > c.most[b] {
			return nil, 0
		}
		lacking[r] = c.used[b] + x.amount[r] - c.most[b]
	}
	theirs, added := e.offersOf(b), []*offer(nil)
	for j := 0; j < len(theirs) && slices.Max(lacking[:]) > 0; j++ {
		y := &theirs[j]
		y.searched = false
		e.findAlternative(y, b)
		if y.alternative == pluginapi.NoTarget {
			continue
		}
		for r := range e.limits {
			lacking[r] -= y.amount[r]
		}
		e.addLoad(y.shard, y.alternative, 1) // so that the next one needs room of its own
		added = append(added, y)
	}
	for _, y := range added {
		e.addLoad(y.shard, y.alternative, -1)
	}
	if len(added) == 0 || slices.Max(lacking[:]) > 0 {
		return nil, 0
	}
	return added[0], len(added)
}
