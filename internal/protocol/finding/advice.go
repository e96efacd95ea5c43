package finding

var expected = map[Name]string{
	FailedCall:     "a valid decision for every input, within the limits of a node",
	Unallocated:    "an owner for every shard while there is a candidate, even if none is ideal",
	NeverSettles:   "only moves that leave the placement strictly better, counting those planned or in progress",
	NeedlessMoves:  "few moves, each straight to its final node; allocate and rebalance should aim at one placement",
	UnusedNode:     "rebalance gives every candidate at least half of its share",
	OverloadedNode: "rebalance brings every candidate near its share, which follows from the goal or the weights",
	OneZone:        "a standby in another zone; or no key standbys in a plan, so that the host places them",
	GoalMissed:     "rebalance repairs every violation, and empties the nodes that have no share",
	OneSuccessor:   "the standbys of a node's shards are on several nodes, which divide its load if it fails",
	StackedTypes:   "ties go to the node with the fewest shards of other types",
}

// Expected says what a strategy without this finding does.
func (n Name) Expected() string { return expected[n] }
