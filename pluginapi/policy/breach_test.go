package policy

import (
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
)

// even returns equal nodes that have equal shards in turn.
func even(nodes, shards int) *pluginapi.Snapshot {
	s := cluster(slices.Repeat([]uint64{100}, nodes), slices.Repeat([]uint32{1}, shards))
	for shard := range s.Owners {
		s.Owners[shard] = uint32(shard % nodes)
	}
	return s
}

func number(n *pluginapi.Node) int {
	i, _ := strconv.Atoi(n.Name)
	return i
}

func nowhere(*pluginapi.Node) bool { return false }

func movesOf(p Policy, s *pluginapi.Snapshot) []pluginapi.Move {
	return newSearch(&p, s).rebalance(pluginapi.NoMoveLimits)
}

func goalOf(p Policy, s *pluginapi.Snapshot) pluginapi.Goal { return newState(&p, s).goal() }

// alwaysMoves asserts that a rebalance has moves, whatever its seed.
func alwaysMoves(t *testing.T, p Policy, s *pluginapi.Snapshot) {
	t.Helper()
	for k := range uint64(5) {
		s.Seed = k * 0x9e3779b97f4a7c15
		assert.NotEmpty(t, movesOf(p, s), "%d nodes, seed %d", len(s.Nodes), s.Seed)
	}
}

func TestOwnedShardsAreUnplaceableToo(t *testing.T) {
	s := even(3, 3)
	s.Pinned = []pluginapi.Pin{{Shard: 1, Node: 1}}
	assert.Equal(t, []uint32{0, 2}, goalOf(Policy{Require: []Rule{{Nodes: nowhere}}}, s).Unplaceable)
	assert.Len(t, goalOf(Policy{Require: []Rule{{Nodes: nowhere}}}, even(3, detailed+1)).Unplaceable, detailed)
}

func TestLastingBreachesLeaveStepsForOtherNodes(t *testing.T) {
	for nodes, each := range map[int]int{100: 100, 4000: 25} {
		// The first half is over its limit and can go nowhere. In the second, two nodes have the shards of a tenth.
		s, half := even(nodes, nodes*each), nodes/2
		for shard, n := range s.Owners {
			if int(n) >= nodes*9/10 {
				s.Owners[shard] = uint32(half) + n%2
			}
		}
		alwaysMoves(t, Policy{
			Require: []Rule{{
				Shards: func(s uint32) bool { return int(s)%nodes < half },
				Nodes:  func(n *pluginapi.Node) bool { return number(n) < half },
			}},
			Limit: []Limit{{Of: Shards, Most: func(n *pluginapi.Node) uint64 {
				return uint64(each - 1 + number(n)/half*1e6)
			}}},
		}, s)
	}
	alwaysMoves(t, Policy{ // only the last node can be helped
		Require: []Rule{{Shards: func(s uint32) bool { return s%100 < 70 }, Nodes: nowhere}},
		Limit:   []Limit{{Of: Shards, Most: func(n *pluginapi.Node) uint64 { return uint64(1000 - number(n)/99*990) }}},
	}, even(100, 40_000))
}

func TestLargeShardsLeaveForEmptyNodes(t *testing.T) {
	p := Policy{Limit: []Limit{{Of: "x", Most: Each(100)}}}
	for _, size := range []uint32{95, 150} {
		s := cluster([]uint64{100, 100, 100, 100}, []uint32{size, size, size})
		assert.NotEmpty(t, goalOf(p, s).Violations)
		assert.ElementsMatch(t, []float64{float64(size), float64(size), float64(size), 0}, settle(t, p, s))
		assert.Empty(t, goalOf(p, s).Violations)
	}
	s := cluster([]uint64{100, 100}, []uint32{150, 150, 10})
	s.Owners[2] = 1
	assert.Equal(t, []float64{150, 160}, settle(t, p, s), "a node in use shares the excess")
	assert.Empty(t, goalOf(p, s).Violations)
}

func TestOneMisplacedShardAmongManyIsFound(t *testing.T) {
	alwaysMoves(t, Policy{Require: []Rule{
		{Shards: func(s uint32) bool { return s%2 == 1 }, Nodes: nowhere},
		{
			Shards: func(s uint32) bool { return s == 60_000 },
			Nodes:  func(n *pluginapi.Node) bool { return number(n) > 0 },
		},
	}}, even(3, 99_999))
}

func TestRequireHoldsDespiteUnknownFigures(t *testing.T) {
	const unknown = pluginapi.UnknownLoad
	p := Policy{Balance: byX.Balance, Require: []Rule{{Nodes: func(n *pluginapi.Node) bool { return number(n) > 0 }}}}
	for _, last := range []uint32{5, unknown} {
		s := cluster([]uint64{100, 100}, []uint32{5, 5, unknown, last})
		s.Owners[3] = 1
		assert.Len(t, goalOf(p, s).Violations, 3)
		assert.Len(t, movesOf(p, s), 3)
		assert.Empty(t, movesOf(byX, s), "balance waits")
	}
	s := cluster([]uint64{100, 100}, []uint32{5, 5, 5, 5, unknown})
	s.Owners[4] = 1
	assert.Empty(t, movesOf(byX, s), "such a node takes nothing for balance")
}

func TestGoalNamesTrafficThatIsNoLoad(t *testing.T) {
	assert.Equal(t, []string{Traffic}, goalOf(Policy{Limit: []Limit{{Of: Traffic, Most: Each(1)}}}, even(2, 2)).Metrics)
	p := Policy{Balance: []Load{{Of: Traffic}}, Prefer: []Rule{
		{Shards: func(uint32) bool { return true }, Nodes: nowhere},
	}}
	assert.Equal(t, []string{Traffic}, goalOf(p, even(2, detailed+1)).Metrics)
}

func TestMisspeltLoadIsRefused(t *testing.T) {
	require.Error(t, (&Policy{Balance: []Load{{Of: "#requests"}}}).validate())
	require.Error(t, (&Policy{Limit: []Limit{{Of: "#byte", Most: Each(1)}}}).validate())
}

func TestFiguresOfALimit(t *testing.T) {
	limits := newState(&Policy{Limit: []Limit{
		{Of: Bytes, Most: Each(1 << 50)}, {Of: "x", Shards: func(s uint32) bool { return s < 2 }, Most: Each(1)},
	}}, cluster([]uint64{100}, []uint32{60, pluginapi.UnknownLoad, 7, 7})).limits
	assert.EqualValues(t, 1<<40, limits[0].most[0], "KiB")
	assert.EqualValues(t, 120, limits[1].used[0], "an unknown figure is the mean of the shards that count")
}

func TestGoalCountsNodesOverALimit(t *testing.T) {
	limit := func(most uint64) Policy { return Policy{Limit: []Limit{{Of: Shards, Most: Each(most)}}} }
	g := goalOf(limit(10), even(2, 60))
	assert.Empty(t, g.Violations, "no move helps")
	assert.Equal(t, []string{"nodes over the limit of shards: 2"}, g.Unmet)
	assert.Empty(t, goalOf(limit(30), even(2, 60)).Unmet)
}

func TestGoalCountsShardsOnForbiddenNodes(t *testing.T) {
	p := Policy{Require: []Rule{{
		Shards: func(s uint32) bool { return s < 3 }, Nodes: func(n *pluginapi.Node) bool { return number(n) < 2 },
	}}}
	s := even(4, 4)
	s.Owners[2] = 0
	assert.Empty(t, goalOf(p, s).Unmet)
	s.Standby, s.Standby2 = []uint32{2, 0, 1, 2}, []uint32{3, 2, none, none}
	assert.Equal(t, []string{"shards on nodes that Require forbids: 0 run there, 2 have a standby there"},
		goalOf(p, s).Unmet)
	s.Owners[0], s.Standby, s.Standby2 = 2, nil, nil
	require.Len(t, goalOf(p, s).Unmet, 1)
	assert.Contains(t, goalOf(p, s).Unmet[0], "1 run there, 0 have")
}
