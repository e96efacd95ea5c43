package policy

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/pluginapi"
)

// holding returns equal nodes with so many consecutive shards each. The remaining shards have no owner.
func holding(values []uint32, counts ...int) *pluginapi.Snapshot {
	s := cluster(slices.Repeat([]uint64{100}, len(counts)), values)
	s.Owners = nil
	for n, count := range counts {
		s.Owners = append(s.Owners, times(count, uint32(n))...)
	}
	s.Owners = append(s.Owners, times(len(values)-len(s.Owners), none)...)
	return s
}

func times(count int, value uint32) []uint32 { return slices.Repeat([]uint32{value}, count) }

// place allocates the shards without an owner in one call, and returns the number of shards on each node.
func place(p Policy, s *pluginapi.Snapshot) []int {
	var shards []uint32
	for shard, n := range s.Owners {
		if n == none {
			shards = append(shards, uint32(shard))
		}
	}
	for i, n := range newSearch(&p, s, shards...).allocate(shards).Nodes {
		s.Owners[shards[i]] = uint32(n)
	}
	return s.Placement().Counts
}

func apart(shards ...uint32) Limit {
	return Limit{Of: Shards, Shards: func(s uint32) bool { return slices.Contains(shards, s) }, Most: Each(1)}
}

func TestExceededLimitLeavesTheOthersInForce(t *testing.T) {
	exceeded := Limit{Of: "x", Most: Each(90)}
	for _, limits := range [][]Limit{{apart(0, 1, 2), exceeded}, {exceeded, apart(0, 1, 2)}} {
		p, s := Policy{Limit: limits}, holding(times(30, 10), 10, 10, 10)
		assert.NotEmpty(t, goalOf(p, s).Violations)
		assert.Equal(t, []float64{100, 100, 100}, settle(t, p, s))
		assert.ElementsMatch(t, []uint32{0, 1, 2}, s.Owners[:3])
		assert.Empty(t, goalOf(p, s).Violations)

		s = holding(times(37, 10), 10, 13, 14)
		s.Owners[1], s.Owners[2] = none, none
		place(p, s)
		assert.ElementsMatch(t, []uint32{0, 1, 2}, s.Owners[:3])
	}
}

func TestExcessIsSpreadInProportionToTheLimits(t *testing.T) {
	p := Policy{Limit: []Limit{{Of: "x", Most: func(n *pluginapi.Node) uint64 { return 10 * n.Weight }}}}
	for _, small := range []uint64{0, 5} {
		s := cluster([]uint64{100, small}, times(3, 500))
		assert.Empty(t, movesOf(p, s), "the small node would be further over its limit")
		assert.Empty(t, goalOf(p, s).Violations)
	}
	s := holding(times(590, 10), 306, 95, 95, 94)
	assert.NotEmpty(t, goalOf(p, s).Violations)
	assert.LessOrEqual(t, slices.Max(settle(t, p, s)), 1475*1.06)
	assert.Empty(t, goalOf(p, s).Violations)
}

func TestEmptyShardsAvoidANodeOverItsLimit(t *testing.T) {
	p := Policy{Limit: []Limit{{Of: "x", Most: Each(1000)}}}
	s := holding(slices.Concat(times(1, 1200), times(100, 10), times(20, 0)), 1, 50, 50)
	assert.Equal(t, []int{1, 60, 60}, place(p, s))
	assert.Empty(t, movesOf(p, s))
	s = holding(slices.Concat([]uint32{1100, 1200, 1300}, times(30, 0)), 1, 1, 1)
	assert.Equal(t, []int{11, 11, 11}, place(p, s), "all are over it")
	s = holding(times(12, 1), 2, 0)
	assert.Equal(t, []int{6, 6}, place(Policy{Limit: []Limit{apart(0, 1)}}, s), "the limit is for other shards")
}

func TestShardsWithALimitOfTheirOwnAreAllocatedFirst(t *testing.T) {
	s := holding(times(6, 1), 0, 0, 0)
	assert.Equal(t, []int{2, 2, 2}, place(Policy{Limit: []Limit{{Of: Shards, Most: Each(2)}, apart(2, 5)}}, s))
	assert.NotEqual(t, s.Owners[2], s.Owners[5])
}

func TestNoShardLeavesForALimitOnlyToReturn(t *testing.T) {
	p := Policy{Prefer: firstNodes(1), Limit: []Limit{{Of: "x", Most: Each(100)}}}
	s := holding([]uint32{5, 5, 5, 60, 60}, 5, 0)
	moves := movesOf(p, s)
	assert.Len(t, moves, 1)
	assert.GreaterOrEqual(t, moves[0].Shard, uint32(3))
}

func TestExcessSettlesDespiteNoise(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 8))
	for trial := range 200 {
		s, actual, total := even(2+r.IntN(4), 30), make([]float64, 30), 0.0
		for shard := range actual {
			actual[shard] = 1000 + 10_000*r.ExpFloat64()
			total += actual[shard]
		}
		most := Each(uint64(total / float64(len(s.Nodes)) * (0.8 + 0.3*r.Float64())))
		p := Policy{Balance: byX.Balance, Prefer: firstNodes(1), Limit: []Limit{{Of: "x", Most: most}}}
		late := 0
		for round := range 200 {
			for shard, value := range actual {
				s.Load.Metric("x")[shard] = uint32(value * (0.975 + 0.05*r.Float64()))
			}
			for _, m := range movesOf(p, s) {
				s.Owners[m.Shard], late = uint32(m.Target), late+round/100
			}
		}
		assert.LessOrEqual(t, late, 5, trial) // a rare reading can still reveal a real gain
	}
}

func TestAShardThatMustLeaveGoesBeforeThoseThatCouldStay(t *testing.T) {
	p := Policy{Limit: []Limit{{Of: "x", Most: func(n *pluginapi.Node) uint64 { return n.Weight }}}}
	s := holding([]uint32{33, 96, 97, 3, 3, 2}, 1, 1, 4)
	s.Nodes[2].Weight = 20
	moves := movesOf(p, s)
	assert.Len(t, moves, 1)
	assert.EqualValues(t, 2, moves[0].Shard)
}

func TestLargeShardsGoFirstIfALimitCannotBeMet(t *testing.T) {
	p := Policy{Limit: []Limit{{Of: "x", Most: Each(100)}}}
	s := holding(slices.Concat(times(2, 150), times(10, 7)), 12, 0)
	assert.Equal(t, []int{7, 5}, afterPlan(p, s), "192 and 178, which one more move would not improve by 6 %")
	assert.Empty(t, movesOf(p, s))
}

func TestAPoolKeepsItsShareIfOneOfItsNodesIsFull(t *testing.T) {
	most := []uint64{5, 20, 100, 100, 100}
	p := Policy{
		Share: []Share{{60, func(n *pluginapi.Node) bool { return number(n) < 3 }}},
		Limit: []Limit{{Of: Shards, Most: func(n *pluginapi.Node) uint64 { return most[number(n)] }}},
	}
	assert.Equal(t, []int{5, 20, 35, 20, 20}, place(p, holding(times(100, 1), 0, 0, 0, 0, 0)))
	assert.Equal(t, []float64{5, 20, 35, 20, 20}, settle(t, p, even(5, 100)))
	most = []uint64{100, 100, 100, 5, 100}
	assert.Equal(t, []float64{20, 20, 20, 5, 35}, settle(t, p, even(5, 100)), "so do the other nodes")
}

func TestTwoLimitsSettleDespiteNoise(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 9))
	for trial := range 200 {
		s, actual, totals := even(2+r.IntN(4), 30), [2][30]float64{}, [2]float64{}
		s.Load.Metrics = append(s.Load.Metrics, pluginapi.ShardMetric{Name: "y", Values: make([]uint32, 30)})
		for i := range 60 {
			actual[i/30][i%30] = 1000 + 10_000*r.ExpFloat64()
			totals[i/30] += actual[i/30][i%30] / float64(len(s.Nodes))
		}
		totals[trial%2] *= 0.7 + 0.6*r.Float64() // the other total is at the sum of its limits
		p := Policy{Limit: []Limit{{Of: "x", Most: Each(uint64(totals[0]))}, {Of: "y", Most: Each(uint64(totals[1]))}}}
		late := 0
		for round := range 200 {
			for i := range 60 {
				s.Load.Metrics[i/30].Values[i%30] = uint32(actual[i/30][i%30] * (0.975 + 0.05*r.Float64()))
			}
			for _, m := range movesOf(p, s) {
				s.Owners[m.Shard], late = uint32(m.Target), late+round/100
			}
		}
		assert.LessOrEqual(t, late, 5, trial)
	}
}

func TestTheNodeFurthestOverItsLimitGivesFirst(t *testing.T) {
	p := Policy{Limit: []Limit{{Of: "x", Most: Each(100)}}}
	s := holding(slices.Concat(times(2, 400), times(10, 30)), 2, 10, 0)
	assert.Less(t, movesOf(p, s)[0].Shard, uint32(2), "although the other has more shards")
}

func TestTheLargestOfManyShardsLeavesFirstForALimit(t *testing.T) {
	p := Policy{Limit: []Limit{{Of: "x", Most: Each(1000)}}}
	s := holding(slices.Concat(times(150, 5), times(2, 400), times(40, 5)), 192, 0)
	moves := movesOf(p, s)
	assert.ElementsMatch(t, []uint32{150, 151}, []uint32{moves[0].Shard, moves[1].Shard})
}

func halfOnTwoNodes(of string, most ...uint64) Policy {
	return Policy{
		Share: []Share{{50, func(n *pluginapi.Node) bool { return number(n) < 2 }}},
		Limit: []Limit{{Of: of, Most: func(n *pluginapi.Node) uint64 { return most[number(n)] }}},
	}
}

func TestNoiseInALimitDoesNotChangeTheShares(t *testing.T) {
	p := halfOnTwoNodes("x", 1000, 1e6, 1e6, 1e6)
	low, high := holding(times(100, 98), 10, 40, 25, 25), holding(times(100, 102), 10, 40, 25, 25)
	assert.Equal(t, goalOf(p, low).Loads, goalOf(p, high).Loads)
}

func TestUnusedShardsDoNotChangeAShare(t *testing.T) {
	p, s := halfOnTwoNodes(Shards, 100, 1000, 1000, 1000), holding(times(1000, 1), 25, 25, 25, 25)
	assert.Empty(t, movesOf(p, s))
	assert.Equal(t, []int{100, 400, 250, 250}, place(p, s), "those of an allocation count")
}

func TestAHugeShareDoesNotOverflowInTheGoal(t *testing.T) {
	assert.Equal(t, []uint64{1e18, 1e12}, goalLoad(Shards, []float64{1e9, 1}).Capacities)
}
