package finding

var expected = map[Name]string{
	FailedCall:     "a valid decision for every input, within the limits of a node",
	Unallocated:    "an owner for every shard while there is a candidate, even if none is ideal",
	NeverSettles:   "only moves that leave the placement strictly better, counting those planned or in progress",
	NeedlessMoves:  "few moves, each straight to its final node; allocate and rebalance should aim at one placement",
	UnusedNode:     "rebalance gives every candidate at least half of its share",
	OverloadedNode: "rebalance brings every candidate near its share, in proportion to its weight",
	OneZone:        "a standby in another zone; or no key standbys in a plan, so that the host places them",
}

// Expected says what a strategy without this finding does.
func (n Name) Expected() string { return expected[n] }

// Intended returns the findings that follow from the purpose of a built-in strategy, and the reason for each.
func Intended(builtin string) map[Name]string {
	const byChance = "a hash is even only on average"
	return map[string]map[Name]string{
		"hash": {
			NeedlessMoves: "any change of the nodes changes most owners",
			UnusedNode:    "the shards of a node may be pinned or waiting elsewhere", OverloadedNode: "likewise",
		},
		"rendezvous": {
			NeedlessMoves: "each shard returns to the node of its hash",
			UnusedNode:    byChance, OverloadedNode: byChance,
		},
	}[builtin]
}
