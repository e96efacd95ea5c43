package policy

import (
	"testing"

	"github.com/stretchr/testify/assert"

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
