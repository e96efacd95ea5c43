package balanced

// A strategy cannot read its fuel, so the search estimates what it uses and stops before the default of 50 million is
// gone; the next call continues. The prices are rounded up from `drover strategy profile`.
//
// A large input starts a garbage collection that stays open for the whole call, and each pointer stored in the heap
// then costs hundreds of units. That is why the inner loops keep node indices.
const (
	callFuel = 44_000_000
	// minSearchFuel is for types so large that the fuel has to be raised anyway.
	minSearchFuel = 4_000_000
	// maxSearchFuel leaves a third in reserve, for the error of the estimate grows with the search.
	maxSearchFuel = 32_000_000

	// Decoding and measuring the input.
	fuelPerShard   = 265
	fuelPerTrend   = 550  // a shard whose averages are compared
	fuelPerExpense = 900  // a shard whose handler time is weighed
	fuelPerRow     = 2000 // a shard in the memo
	fuelPerPattern = 5000 // a shard that has loadings
	fuelPerDetour  = 30
	fuelPerVisit   = 200
	fuelPerNode    = 55_000
	fuelPerListed  = 1500 // a busy, pinned or joining shard

	// The steps of the search.
	fuelToRank     = 450  // a node
	fuelToCompare  = 150  // a node
	fuelToSkip     = 200  // a shard
	fuelToWeigh    = 1250 // a shard
	fuelToConsider = 800  // a target
	fuelToDoubt    = 400
	fuelToExchange = 1100 // a pair of shards
	fuelToOffer    = 4000 // a shard
	fuelToAssess   = 500  // a node's risk
	fuelToMove     = 10_000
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
	return int(min(max(callFuel-used, minSearchFuel), maxSearchFuel))
}

// stepFuel returns what the search for one move may use. The first moves matter most, so they get a part of all that
// the remaining moves can spare.
func stepFuel(left, moves int) int {
	const least, part = 7500, 24
	return least + max(left-min(moves, 4096)*(least+fuelToMove), left/16)/part
}
