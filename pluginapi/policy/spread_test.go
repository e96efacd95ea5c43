package policy

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
)

func inZones(p Policy, zones, nodes int, owners []uint32) *model {
	m := newModel(p, nodes, owners)
	for n := range m.s.Nodes {
		m.s.Nodes[n].Zone = fmt.Sprint("z", n%zones)
	}
	return m
}

// mostTogether returns the most shards of one group in one domain, by the slow and obvious way.
func mostTogether(d Spread, s *pluginapi.Snapshot) (most int) {
	counts := map[[2]uint64]int{}
	for shard, n := range s.Owners {
		if n == none || d.Shards != nil && !d.Shards(uint32(shard)) {
			continue
		}
		key := [2]uint64{0, d.domain(&s.Nodes[n])}
		if d.Group != nil {
			key[0] = uint64(d.Group(uint32(shard)))
		}
		counts[key]++
		most = max(most, counts[key])
	}
	return most
}

func byEach(size uint32) func(uint32) uint32 { return func(s uint32) uint32 { return s / size } }

func TestASpreadDividesEachGroup(t *testing.T) {
	for name, c := range map[string]struct {
		spread       Spread
		zones, nodes int
		most         int
	}{
		"replicas over zones":  {Spread{Group: byEach(3), By: Zone}, 3, 9, 1},
		"fewer zones":          {Spread{Group: byEach(3), By: Zone}, 2, 8, 2},
		"over nodes":           {Spread{Group: byEach(6)}, 1, 6, 1},
		"one group":            {Spread{By: Zone}, 2, 5, 150},
		"only some shards":     {Spread{Shards: func(s uint32) bool { return s < 5 }}, 1, 5, 1},
		"any number is a name": {Spread{Group: func(s uint32) uint32 { return math.MaxUint32 - s/3*977 }}, 1, 4, 1},
	} {
		for _, first := range []uint32{none, 0} {
			m := inZones(Policy{Spread: []Spread{c.spread}}, c.zones, c.nodes, slices.Repeat([]uint32{first}, 300))
			if first == 0 {
				g := goalOf(m.policy, m.s)
				assert.NotEmpty(t, g.Violations, name)
				assert.Len(t, g.Unmet, 1, name)
			}
			require.True(t, m.settle(100), name)
			assert.Equal(t, c.most, mostTogether(c.spread, m.s), name)
			assert.LessOrEqual(t, m.moves, 300, name)
			g, counts := goalOf(m.policy, m.s), m.s.Placement().Counts
			assert.Empty(t, append(g.Violations, g.Unmet...), name)
			if c.nodes%c.zones == 0 {
				assert.LessOrEqual(t, slices.Max(counts)-slices.Min(counts), 2, name)
			}
		}
	}
}

func TestASpreadCountsOnlyPermittedDomains(t *testing.T) {
	d, low := Spread{Group: byEach(12)}, func(s uint32) bool { return s < 12 }
	p := Policy{Spread: []Spread{d}, Require: []Rule{{Shards: low, Nodes: firstNodes(2)[0].Nodes}}}
	m := inZones(p, 1, 6, make([]uint32, 24))
	require.True(t, m.settle(100))
	assert.Equal(t, []int{8, 8, 2, 2, 2, 2}, m.s.Placement().Counts)
	assert.Empty(t, goalOf(p, m.s).Unmet)
}

func TestASpreadRanksBetweenLimitsAndPreferences(t *testing.T) {
	p := Policy{Spread: []Spread{{Name: "apart", By: Zone}}, Prefer: firstNodes(1)}
	m := inZones(p, 2, 4, make([]uint32, 8))
	assert.Contains(t, movesOf(p, m.s)[0].Reason, `Spread "apart"`)
	require.True(t, m.settle(50))
	assert.Equal(t, []int{4, 2, 0, 2}, m.s.Placement().Counts)

	m.policy.Limit = []Limit{{Of: Shards, Most: func(n *pluginapi.Node) uint64 { return 9 - 8*uint64(number(n)%2) }}}
	require.True(t, m.settle(50))
	assert.Equal(t, []int{6, 1, 0, 1}, m.s.Placement().Counts)
	assert.Empty(t, goalOf(m.policy, m.s).Violations)
}

func TestTheFirstShardsInUseAreSpreadToo(t *testing.T) {
	m := inZones(Policy{Spread: []Spread{{By: Zone}}, Prefer: firstNodes(1)}, 3, 3, slices.Repeat([]uint32{none}, 30))
	asked := []uint32{0, 1, 2}
	assert.ElementsMatch(t, []int{0, 1, 2}, newSearch(&m.policy, m.s, asked...).allocate(asked).Nodes)
}

func TestFullNodesExchangeShardsForASpread(t *testing.T) {
	d := Spread{Group: byEach(2)}
	m := inZones(Policy{Spread: []Spread{d}}, 1, 2, []uint32{0, 0, 1, 1})
	m.s.MaxShards = 2
	require.True(t, m.settle(50))
	assert.Equal(t, 1, mostTogether(d, m.s))
	assert.NotContains(t, m.s.Owners, none)
}

func TestSpreadsSettleBesideOtherTerms(t *testing.T) {
	r := rand.New(rand.NewPCG(12, 0))
	for trial := range 1500 {
		nodes, shards := 2+r.IntN(7), 4+r.IntN(40)
		owners, x := make([]uint32, shards), make([]uint32, shards)
		for shard := range owners {
			owners[shard], x[shard] = uint32(r.IntN(nodes)), r.Uint32N(100)
		}
		p := Policy{Balance: byX.Balance[:r.IntN(2)], Prefer: firstNodes(r.IntN(4))[:r.IntN(2)]}
		p.Spread = []Spread{{Group: byEach(2 + r.Uint32N(6)), By: Zone}, {Group: byEach(2 + r.Uint32N(9))}}[r.IntN(2):]
		p.Limit = []Limit{{Of: Shards, Most: Each(uint64(shards/nodes + r.IntN(3))), Hard: trial%3 == 0}}[r.IntN(2):]
		p.Require = firstNodes(1 + r.IntN(nodes))[r.IntN(2):]
		for i := range p.Require {
			p.Require[i].Shards = func(s uint32) bool { return s%5 == 0 }
		}
		m := inZones(p, 1+r.IntN(4), nodes, owners)
		m.s.Load.Metrics, m.slowest, m.s.Stoppable = []pluginapi.ShardMetric{metricX(x)}, trial%4, trial%2 == 0
		require.True(t, m.settle(400), trial)
		require.Empty(t, goalOf(p, m.s).Violations, trial)
	}
}

func TestLimitsOfSpreads(t *testing.T) {
	p := Policy{Spread: make([]Spread, 4), Prefer: slices.Repeat(firstNodes(1), 10)}
	require.NoError(t, p.validate())
	assert.Error(t, (&Policy{Spread: make([]Spread, 5)}).validate())
	assert.Error(t, (&Policy{Spread: p.Spread, Prefer: slices.Repeat(firstNodes(1), 11)}).validate())
	assert.Error(t, (&Policy{Spread: []Spread{{Name: string(make([]byte, 65))}}}).validate())
}

func TestShardsOnAFullWorkerCountInItsZone(t *testing.T) {
	m := inZones(Policy{Spread: []Spread{{By: Zone}}, Prefer: firstNodes(3)}, 2, 4, []uint32{0, none})
	m.s.Candidates = []int{2, 3}
	assert.Equal(t, []int{3}, newSearch(&m.policy, m.s, 1).allocate([]uint32{1}).Nodes)
}

func TestNoDomainStaysShort(t *testing.T) {
	r := rand.New(rand.NewPCG(13, 0))
	for trial := range 300 {
		zones, size := 2+r.IntN(5), 1+r.IntN(14)
		owners := slices.Repeat([]uint32{none}, 10*size)
		for shard := 0; trial%2 == 0 && shard < len(owners); shard++ {
			owners[shard] = uint32(r.IntN(2*zones - 1))
		}
		m := inZones(Policy{Spread: []Spread{{Group: byEach(uint32(size)), By: Zone}}}, zones, 2*zones-1, owners)
		require.True(t, m.settle(200), trial)
		for group := range slices.Chunk(m.s.Owners, size) {
			counts := make([]int, zones)
			for _, n := range group {
				counts[int(n)%zones]++
			}
			require.LessOrEqual(t, slices.Max(counts)-slices.Min(counts), 1, trial)
		}
	}
}

func TestHotShardsChangePlacesWithinTheirGroups(t *testing.T) {
	d, x := Spread{Group: byEach(3), By: Zone}, slices.Repeat([]uint32{900, 100, 100}, 30)
	m := inZones(Policy{Spread: []Spread{d}, Balance: byX.Balance}, 3, 6, inTurn(6, 90))
	m.s.Load.Metrics = []pluginapi.ShardMetric{metricX(x)}
	require.True(t, m.settle(300))
	in := &instance{CPU: x, cores: slices.Repeat([]uint64{1}, 6)}
	assert.Less(t, in.busiest(m.s.Owners), 1.2)
	assert.Equal(t, 1, mostTogether(d, m.s))
}

func TestASpreadChoosesAmongEquallyOverfullNodes(t *testing.T) {
	d := Spread{Group: byEach(2), By: Zone}
	p := Policy{Spread: []Spread{d}, Limit: []Limit{{Of: Shards, Most: Each(1)}}}
	m := inZones(p, 1, 4, slices.Repeat([]uint32{none}, 6))
	m.s.Nodes[2].Zone, m.s.Nodes[3].Zone = "other", "other"
	require.True(t, m.settle(50))
	assert.Equal(t, 1, mostTogether(d, m.s))
}
