package balanced

// A strategy cannot read how much fuel is left, so the search estimates what it uses and stops in time; the next call
// continues. The prices are rounded up from `drover strategy profile`.
//
// A large input starts a garbage collection that stays open for the whole call, and each pointer stored in the heap
// then costs hundreds of units. That is why the inner loops keep node indices.
const (
	// callFuel is what a call uses of 50 million, which it assumes unless the input states a higher limit. Of such a
	// limit it uses limitPercent.
	callFuel, limitPercent = 44_000_000, 60
	// minSearchFuel is for types so large that the fuel has to be raised anyway.
	minSearchFuel = 4_000_000
	// maxSearchFuel leaves a third in reserve, for the error of the estimate grows with the search.
	maxSearchFuel = 32_000_000
	// With a higher limit, the search may use this much more for each node, up to what the default budget has time for.
	searchFuelPerNode, maxLargeSearchFuel = 30_000, 70_000_000

	// Decoding and measuring the input.
	fuelPerShard   = 265
	fuelPerTrend   = 550  // a shard whose averages are compared
	fuelPerExpense = 900  // a shard whose handler time is weighed
	fuelPerRow     = 2000 // a shard in the memo
	fuelPerPattern = 5000 // a shard that has loadings
	fuelPerDetour  = 30
	fuelPerVisit   = 200
	fuelPerNode    = 42_000
	fuelPerListed  = 1500 // a busy, pinned or joining shard

	// The steps of the search.
	fuelToRank     = 450  // a node
	fuelToCompare  = 150  // a node
	fuelToInsert   = 110  // a place in a long list of partners
	fuelToSkip     = 200  // a shard
	fuelToWeigh    = 1250 // a shard
	fuelToConsider = 800  // a target
	fuelToDoubt    = 400
	fuelToExchange = 1100 // a pair of shards
	fuelToOffer    = 4000 // a shard
	fuelToAssess   = 500  // a node's risk
	fuelToMove     = 10_000

	fuelToMoveWidely = 50_000 // the shortest search for a move among many nodes, with its part of the ranking
)

// searchFuel returns what is left for the search once the input has been read.
func (c *cluster) searchFuel() int {
	s := c.s
	listed := len(s.Busy) + len(s.Pinned) + len(s.Joining) + len(s.Waiting)/8
	used := int64(len(s.Owners))*fuelPerShard + int64(min(len(s.Owners), maxVisits))*fuelPerVisit +
		int64(len(s.Nodes))*fuelPerNode + int64(listed)*fuelPerListed + int64(c.detours)*fuelPerDetour
	if c.smoothed && len(s.Owners) <= maxTrendShards {
		used += int64(len(s.Owners)) * fuelPerTrend
	}
	if c.memo != nil {
		used += int64(len(s.Owners)) * fuelPerRow
		if c.memo.patterns != nil {
			used += int64(len(s.Owners)) * fuelPerPattern
		}
	}
	all, most := int64(callFuel), int64(maxSearchFuel)
	if s.Fuel > 0 {
		all = int64(s.Fuel / 100 * limitPercent)
		most = min(most+int64(len(s.Nodes))*searchFuelPerNode, maxLargeSearchFuel)
	}
	return int(min(max(all-used, minSearchFuel), most))
}

// stepFuel returns what the search for one move may use. The first moves matter most, so they get a part of all that
// the remaining moves can spare.
func (r *search) stepFuel() int {
	const least, part = 7500, 24
	moves := min(r.limit-len(r.moves), 4096)
	if len(r.nodes) >= wideNodes { // the host calls again at once only if a plan has all the moves that it allows
		return least + max(r.fuel-moves*fuelToMoveWidely, r.fuel/128)/part
	}
	return least + max(r.fuel-moves*(least+fuelToMove), r.fuel/16)/part
}
