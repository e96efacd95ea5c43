package policy

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
)

const noFigure = pluginapi.UnknownLoad

// pass rebalances once a second, as a leader would, and returns the number of shards on each node.
func pass(p Policy, s *pluginapi.Snapshot, millis uint64) []int {
	for end := s.Now + millis; s.Now < end; s.Now += 1000 {
		search := newSearch(new(p), s)
		for _, m := range search.rebalance(pluginapi.NoMoveLimits) {
			s.Owners[m.Shard] = uint32(m.Target)
		}
		s.Memo = search.memo.encode(s)
	}
	return s.Placement().Counts
}

func TestANewNodeGetsShardsAlthoughFiguresNeverCome(t *testing.T) {
	for name, values := range map[string][]uint32{
		"no such metric": nil,
		"no report":      times(12, noFigure),
		"a silent node":  slices.Concat(times(6, 100), times(6, noFigure)),
		"silent shards":  slices.Repeat([]uint32{100, 100, noFigure}, 4),
	} {
		for _, p := range []Policy{byX, {Limit: []Limit{{Of: "x", Most: Each(1000)}}}} {
			s := holding(times(12, 0), 6, 6, 0)
			s.Load.Metrics[0].Values = values
			for n := range s.Nodes { // a worker has no rate
				s.Nodes[n].Load.Shards = pluginapi.Known(0)
			}
			assert.Equal(t, 6, pass(p, s, firstWait)[1], "%s: they may be late", name)
			assert.Equal(t, []int{4, 4, 4}, pass(p, s, 5000), name)
		}
	}
}

func TestLostFiguresAreAwaitedForLonger(t *testing.T) {
	s := holding(slices.Concat(times(1, 900), times(9, 100)), 1, 9)
	assert.Equal(t, []int{1, 9}, pass(byX, s, 1000))
	s.Load.Metrics[0].Values = times(10, noFigure)
	assert.Equal(t, []int{1, 9}, pass(byX, s, lostWait))
	assert.Equal(t, []int{5, 5}, pass(byX, s, 1000))
}

func TestFurtherLossesDoNotExtendTheWait(t *testing.T) {
	for _, every := range []uint64{1000, lostWait / 2, lostWait} {
		s := holding(times(200, 100), 200, 0)
		s.Load.Metrics[0].Values[0] = noFigure
		pass(byX, s, 1000)
		for k := range lostWait/every + 1 {
			assert.Zero(t, s.Placement().Counts[1], every)
			s.Load.Metrics[0].Values[1+k] = noFigure
			pass(byX, s, every)
		}
		assert.NotZero(t, s.Placement().Counts[1], every)
	}
}

func TestAPolicyWithoutMetricsHasNoMemo(t *testing.T) {
	assert.Nil(t, newSearch(&Policy{}, even(2, 4)).plan(pluginapi.NoMoveLimits).Memo)
}

func TestALimitWithoutFiguresDividesTheShardsByCapacity(t *testing.T) {
	firstHalf := func(shard uint32) bool { return shard < 12 }
	for name, c := range map[string]struct {
		most   []uint64
		policy Policy
		want   []int
	}{
		"over balance": {[]uint64{1000, 1000, 4000}, Policy{}, []int{4, 4, 16}},
		"over prefer":  {[]uint64{1000, 1000, 1000}, Policy{Prefer: firstNodes(1)}, []int{8, 8, 8}},
		"remainder":    {[]uint64{10, 500, 500}, Policy{}, []int{0, 12, 12}},
		"forbidden":    {[]uint64{1000, 3000, 9000}, Policy{Require: firstNodes(2)}, []int{6, 18, 0}},
		"no room":      {[]uint64{0, 0, 0}, Policy{}, []int{8, 8, 8}},
	} {
		for _, values := range [][]uint32{nil, times(24, noFigure)} {
			most := func(n *pluginapi.Node) uint64 { return c.most[number(n)] }
			s := holding(times(24, 0), 0, 0, 0)
			s.Load.Metrics[0].Values, c.policy.Limit = values, []Limit{{Of: "x", Most: most}}
			assert.Equal(t, c.want, place(c.policy, s), name)
			assert.Equal(t, c.want, pass(c.policy, s, 2*firstWait), name)
			assert.Empty(t, goalOf(c.policy, s).Unmet, name)

			s.Owners, c.policy.Limit[0].Shards = times(24, none), firstHalf
			place(c.policy, s)
			s.Owners = s.Owners[:12]
			for n, count := range s.Placement().Counts {
				assert.Equal(t, c.want[n]/2, count, "%s, for some shards", name)
			}
		}
	}
}

func TestReasonsNameTheTerm(t *testing.T) {
	all := func(*pluginapi.Node) bool { return true }
	second := func(n *pluginapi.Node) bool { return number(n) == 1 }
	for want, p := range map[string]Policy{
		`its node breaks Require "eu"`: {Require: []Rule{{Nodes: all}, {Name: "eu", Nodes: second}}},
		`its node breaks Require 2`:    {Require: []Rule{{Nodes: all}, {Nodes: second}}},
		`its node is over Limit "few"`: {Limit: []Limit{{Name: "few", Of: Shards, Most: Each(1)}}},
		`its node is over Limit 2`:     {Limit: []Limit{{Of: "x", Most: Each(9)}, {Of: Shards, Most: Each(3)}}},
		`another node meets Prefer 2`:  {Prefer: []Rule{{Nodes: nowhere}, {Nodes: second}}},
		`its node has no share`:        {Share: []Share{{100, second}}},
	} {
		s := holding(times(4, 1), 4, 0)
		assert.Equal(t, want, movesOf(p, s)[0].Reason)
		assert.Equal(t, "shard 0: "+want, goalOf(p, s).Violations[0])
	}
	only := func(shard uint32) func(uint32) bool { return func(s uint32) bool { return s == shard } }
	p := Policy{Require: []Rule{
		{Nodes: second}, {Name: "gpu", Shards: only(1), Nodes: nowhere},
		{Shards: only(2), Nodes: firstNodes(1)[0].Nodes},
	}}
	shards := []uint32{0, 1, 2}
	want := []string{"", `no candidate meets Require "gpu"`, "no candidate meets Require 3 and the earlier rules"}
	assert.Equal(t, want, newSearch(&p, holding(times(3, 1), 0, 0), shards...).allocate(shards).Reasons)

	p.Require[0].Name = strings.Repeat("x", maxName)
	require.NoError(t, p.validate())
	p.Require[0].Name += "x"
	require.Error(t, p.validate())
}
