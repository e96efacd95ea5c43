package policy

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
)

// zoned returns a policy in which a move costs 1 within a zone, and 1,000 otherwise. Each letter is a node's zone.
func zoned(zones string, budget uint64) Policy {
	return Policy{Budget: budget, Price: func(s *pluginapi.Snapshot, shard uint32, to int) uint64 {
		if zones[s.Owners[shard]] == zones[to] {
			return 1
		}
		return 1000
	}}
}

// afterPlan makes the moves of one rebalance, and returns the number of shards on each node.
func afterPlan(p Policy, s *pluginapi.Snapshot) []int {
	for _, m := range movesOf(p, s) {
		s.Owners[m.Shard] = uint32(m.Target)
	}
	return s.Placement().Counts
}

func TestPriceChoosesTheSource(t *testing.T) {
	assert.Equal(t, []int{8, 5, 3}, afterPlan(zoned("xyy", 10), holding(times(16, 1), 8, 8, 0)))
	assert.Equal(t, []int{5, 8, 3}, afterPlan(zoned("yxy", 10), holding(times(16, 1), 8, 8, 0)))
	assert.Len(t, movesOf(zoned("xyy", 0), holding(times(16, 1), 8, 8, 0)), 5, "no node gives too many")
}

func TestPriceChoosesTheTarget(t *testing.T) {
	for zones, want := range map[string][]int{"xyx": {6, 0, 6}, "yxx": {0, 6, 6}} {
		p, s := zoned(zones, 10), holding(times(12, 1), 0, 0, 12)
		p.Prefer = firstNodes(2)
		assert.Equal(t, want, afterPlan(p, s), "the cheap node takes its share, and no more")
		assert.Equal(t, []float64{6, 6, 0}, settle(t, p, s))
	}
}

func TestCheapMovesUseTheRestOfTheBudget(t *testing.T) {
	p := zoned("xyy", 1003)
	p.Prefer = []Rule{{Shards: func(s uint32) bool { return s < 2 }, Nodes: func(n *pluginapi.Node) bool {
		return number(n) == 2
	}}}
	assert.Equal(t, []int{1, 7, 4}, afterPlan(p, holding(times(12, 1), 2, 10, 0)))
}

// movesToSettle makes the moves of all rebalances, and returns how often each shard has moved.
func movesToSettle(t *testing.T, p Policy, s *pluginapi.Snapshot) []int {
	moved := make([]int, len(s.Owners))
	for round := 0; ; round++ {
		require.Less(t, round, 100, "the moves end")
		moves := movesOf(p, s)
		if len(moves) == 0 {
			return moved
		}
		for _, m := range moves {
			s.Owners[m.Shard] = uint32(m.Target)
			moved[m.Shard]++
		}
	}
}

func TestCheapShardsDoNotLeaveOnlyToReturn(t *testing.T) {
	p := Policy{Balance: byX.Balance, Budget: 1, Price: func(s *pluginapi.Snapshot, shard uint32, _ int) uint64 {
		return uint64(s.Load.Metric("x")[shard])
	}}
	s := holding(append(times(26, 1000), 18_000, 37_000), 28, 0)
	assert.Equal(t, 1, slices.Max(movesToSettle(t, p, s)))
	s = holding(append(times(10, 400), 5000, 5000, 81_000), 13, 0, 0, 0)
	assert.Equal(t, 1, slices.Max(movesToSettle(t, p, s)), "a hot shard lowers the share of the other nodes")
}

func TestHotShardWaitsForANodeThatGives(t *testing.T) {
	s := holding([]uint32{1000, 8000, 100}, 1, 2, 0, 0)
	s.Nodes[0].Weight, s.Nodes[2].Weight, s.Nodes[3].Weight = 2000, 300, 300
	s.Load.Metrics = append(s.Load.Metrics, pluginapi.ShardMetric{Name: "y", Values: []uint32{5000, 600, 100}})
	p := Policy{Balance: byX.Balance, Limit: []Limit{{Of: "y", Most: func(n *pluginapi.Node) uint64 {
		return []uint64{3000, 16_000, 16_000, 16_000}[number(n)]
	}}}}
	assert.Equal(t, 1, slices.Max(movesToSettle(t, p, s)))
	assert.EqualValues(t, 0, s.Owners[1])
}
