package search

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/judge"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies"
)

// balancer evens out shards by weight. Each field adds a mistake.
type balancer struct {
	ties, herds, ignoresEmpty, ignoresWeights, declinesDrains, forgetsStandbys bool
	failsFrom                                                                  int // shards
}

func (b balancer) load(s *pluginapi.Snapshot, node, shards int) float64 {
	if b.ignoresWeights {
		return float64(shards)
	}
	return float64(shards) / float64(s.Nodes[node].Weight)
}

func (b balancer) emptiest(s *pluginapi.Snapshot, p *pluginapi.Placement, nodes []int) int {
	return slices.MinFunc(nodes, func(x, y int) int {
		return cmp.Compare(b.load(s, x, p.Counts[x]+1), b.load(s, y, p.Counts[y]+1))
	})
}

func (b balancer) Allocate(s *pluginapi.Snapshot, shards []uint32) (homes pluginapi.Homes, err error) {
	p := s.Placement()
	for _, shard := range shards {
		node := b.emptiest(s, p, s.Candidates)
		if b.declinesDrains && s.OwnerOf(shard) != pluginapi.NoTarget {
			node = pluginapi.NoTarget
		} else if !b.herds {
			p.Put(node)
		}
		homes.Nodes = append(homes.Nodes, node)
	}
	return homes, nil
}

func (b balancer) Rebalance(s *pluginapi.Snapshot) (plan pluginapi.Plan, err error) {
	if b.failsFrom > 0 && len(s.Owners) >= b.failsFrom {
		return plan, errors.New("too many shards")
	}
	if b.forgetsStandbys {
		plan.Standbys = []pluginapi.StandbyMove{}
	}
	p := s.Placement()
	targets := slices.DeleteFunc(slices.Clone(s.Candidates), func(n int) bool {
		return b.ignoresEmpty && p.Counts[n] == 0
	})
	movable := make([][]uint32, len(s.Nodes))
	for shard, owner := range s.Owners {
		if owner != pluginapi.NoOwner && p.Movable(uint32(shard)) {
			movable[owner] = append(movable[owner], uint32(shard))
		}
	}
	giving := func(n int) float64 { return b.load(s, n, p.Counts[n]*min(len(movable[n]), 1)) }
	for len(targets) > 0 && len(plan.Moves) < 20 {
		from := slices.MaxFunc(s.Candidates, func(x, y int) int { return cmp.Compare(giving(x), giving(y)) })
		to := b.emptiest(s, p, targets)
		if gain := giving(from) - b.load(s, to, p.Counts[to]+1); gain < 0 || gain == 0 && !b.ties {
			break
		}
		plan.Moves = append(plan.Moves, pluginapi.Move{Shard: movable[from][0], Target: to})
		movable[from] = movable[from][1:]
		p.Take(from)
		p.Put(to)
	}
	return plan, nil
}

// withGoal aims at shards by weight, outside some zone. Its decisions know nothing of that zone, or of other types.
type withGoal struct {
	balancer
	avoids string
}

func (w withGoal) Goal(s *pluginapi.Snapshot) (g pluginapi.Goal, err error) {
	for _, n := range s.Nodes {
		if w.avoids != "" && n.Zone == w.avoids {
			n.Weight = 0
		}
		g.Shares = append(g.Shares, n.Weight)
	}
	return g, nil
}

// neighbours keeps the standby of each shard on the candidate after its owner.
type neighbours struct{ withGoal }

func (b neighbours) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	plan, err := b.withGoal.Rebalance(s)
	if len(plan.Moves)+len(s.Joining) > 0 || s.Standby2 != nil || len(s.Candidates) < 2 {
		return plan, err
	}
	plan.Standbys = []pluginapi.StandbyMove{}
	p := s.Placement()
	for i, from := range s.Standby {
		shard := uint32(i)
		to := s.Candidates[(slices.Index(s.Candidates, s.OwnerOf(shard))+1)%len(s.Candidates)]
		if from != pluginapi.NoOwner && int(from) != to && p.Movable(shard) {
			plan.Standbys = append(plan.Standbys, pluginapi.StandbyMove{Shard: shard, From: int(from), To: to})
		}
	}
	return plan, err
}

// A warning in the first step must not hide a finding in a later one.
func TestNewFindingsOnlyWarnWithoutAGoal(t *testing.T) {
	h := &history{
		profile: &profile{}, nodes: []node{{name: "a"}, {name: "b"}}, shards: 12, start: inTurn, smallTypes: true,
		quiet: 3, load: &workload{seed: 1},
		steps: []step{{}, {events: []event{eventOf(1, lab.Join, node{name: "c"})}}},
	}
	out := (&searcher{t.Context(), lab.Native("idler", idler{})}).play(h, nil)
	require.NoError(t, out.err)
	require.Len(t, out.hits, 2)
	assert.Equal(t, []bool{true, false}, []bool{out.hits[0].Advisory, out.hits[1].Advisory})
}

func TestShrinkingDropsAWholeUpgrade(t *testing.T) {
	h := &history{profile: &profile{}, shards: 40, start: inTurn, quiet: 3, load: &workload{seed: 1}}
	g := &generator{
		Rand: rand.New(rand.NewPCG(1, 0)), history: h, names: map[string]bool{}, zones: []string{""},
		weights: []int{100},
	}
	for range 5 {
		h.nodes = append(h.nodes, g.newNode())
	}
	h.steps = []step{{events: upgradeAll(g, node{})}}
	h, _ = (&searcher{t.Context(), lab.Native("idler", idler{})}).shrink(h, finding.Finding{Name: finding.UnusedNode})
	require.Len(t, h.steps[0].events, 1)
	assert.Equal(t, lab.Join, h.steps[0].events[0].kind)
}

// firstOf returns the first finding of a name within the default seeds.
func firstOf(t *testing.T, s *lab.Strategy, want finding.Name) *Result {
	o := Options{Histories: 1, MaxShards: 100}
	o.Allow = slices.DeleteFunc(finding.Names(), func(name finding.Name) bool { return name == want })
	for o.Seed = 1; o.Seed <= DefaultHistories; o.Seed++ {
		results, err := Run(t.Context(), s, o)
		require.NoError(t, err)
		if len(results) > 0 {
			return results[0]
		}
	}
	require.FailNow(t, "it was not found")
	return nil
}

// Each kind of mistake gives a small scenario, which fails with the mistake and passes without it.
func TestFindsAndShrinks(t *testing.T) {
	mistakes := map[finding.Name]pluginapi.Strategy{
		finding.FailedCall: balancer{failsFrom: 37}, finding.Unallocated: balancer{declinesDrains: true},
		finding.NeverSettles: balancer{ties: true}, finding.NeedlessMoves: balancer{herds: true},
		finding.UnusedNode: balancer{ignoresEmpty: true}, finding.OverloadedNode: balancer{ignoresWeights: true},
		finding.OneZone: balancer{forgetsStandbys: true}, finding.GoalMissed: withGoal{avoids: "z3"},
		finding.OneSuccessor: neighbours{}, finding.StackedTypes: withGoal{},
	}
	for _, name := range finding.Names() {
		t.Run(string(name), func(t *testing.T) {
			broken := lab.Native("broken", mistakes[name])
			r := firstOf(t, broken, name)
			assert.Equal(t, name, r.Name)
			assert.NotEmpty(t, name.Expected())
			saved, err := scenario.Parse("saved.toml", []byte(r.Scenario))
			require.NoError(t, err)
			assert.LessOrEqual(t, len(saved[0].Cluster.Nodes()), 6, r.Scenario)
			for _, s := range []*lab.Strategy{broken, lab.Native("fixed", balancer{})} {
				played, err := saved[0].Run(t.Context(), s)
				require.NoError(t, err)
				assert.Equal(t, s != broken, played.OK, "%s on\n%s", s.Name(), r.Scenario)
			}
		})
	}
}

// countsVacant takes vacant numbers for shards, so it sees no node above the mean.
type countsVacant struct{ balancer }

func (b countsVacant) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	isVacant := func(i uint32) bool { return s.Load.Bytes != nil && s.Load.Bytes[i] == 0 }
	if slices.ContainsFunc(s.Waiting, isVacant) &&
		slices.Max(s.Placement().Counts) <= len(s.Owners)/len(s.Candidates) {
		return pluginapi.Plan{}, nil
	}
	return b.balancer.Rebalance(s)
}

func TestFindsAMistakeWithVacantNumbers(t *testing.T) {
	assert.Contains(t, firstOf(t, lab.Native("broken", countsVacant{}), finding.UnusedNode).Scenario, `"remove"`)
}

// waiter allocates nothing while only some nodes have reported.
type waiter struct{ balancer }

func (w waiter) Allocate(s *pluginapi.Snapshot, shards []uint32) (pluginapi.Homes, error) {
	differs := func(n pluginapi.Node) bool { return n.Load.Rate.Known != s.Nodes[0].Load.Rate.Known }
	if slices.ContainsFunc(s.Nodes, differs) {
		return pluginapi.Homes{Nodes: slices.Repeat([]int{pluginapi.NoTarget}, len(shards))}, nil
	}
	return w.balancer.Allocate(s, shards)
}

// shedder takes a shard from a full disk, and then evens out the shards again.
type shedder struct{ balancer }

func (b shedder) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	for _, n := range s.Candidates {
		if shard := slices.Index(s.Owners, uint32(n)); shard >= 0 && s.Nodes[n].Load.Disk.Or(0) > 900 {
			others := slices.DeleteFunc(slices.Clone(s.Candidates), func(c int) bool { return c == n })
			to := b.emptiest(s, s.Placement(), others)
			return pluginapi.Plan{Moves: []pluginapi.Move{{Shard: uint32(shard), Target: to}}}, nil
		}
	}
	return b.balancer.Rebalance(s)
}

func TestFindsMistakesWithMissingReportsAndFullDisks(t *testing.T) {
	assert.Contains(t, firstOf(t, lab.Native("waiter", waiter{}), finding.Unallocated).Scenario, "unreachable")
	assert.Contains(t, firstOf(t, lab.Native("shedder", shedder{}), finding.NeverSettles).Scenario, "full_disks")
}

// restarter gives up a shard in every plan, and then allocates it to the same node.
type restarter struct{ balancer }

func (restarter) Rebalance(*pluginapi.Snapshot) (pluginapi.Plan, error) {
	return pluginapi.Plan{Moves: []pluginapi.Move{{Target: pluginapi.NoTarget}}}, nil
}

// idler never moves a shard.
type idler struct{ balancer }

func (idler) Rebalance(*pluginapi.Snapshot) (pluginapi.Plan, error) { return pluginapi.Plan{}, nil }

func TestJudgement(t *testing.T) {
	counts := func(n ...int) *lab.Cluster { return lab.NewCluster(len(n), 0).Counts(n...) }
	hot := func(c *lab.Cluster, shards ...uint32) *lab.Cluster { return c.RateSlow(1).RateSlow(1000, shards...) }
	for name, c := range map[string]struct {
		strategy pluginapi.Strategy
		cluster  *lab.Cluster
		aim      string
		want     finding.Name
	}{
		"restarts in place": {restarter{}, counts(2, 2), "", finding.NeverSettles},
		"stays on a leaving node": {
			balancer{declinesDrains: true}, counts(2, 2).State(pluginapi.StateLeaving, "a"), "", finding.Unallocated,
		},
		"a little uneven":          {idler{}, counts(24, 16), "", ""},
		"too uneven for its aim":   {idler{}, counts(24, 16), judge.Shards, finding.OverloadedNode},
		"hot shards together":      {idler{}, hot(counts(2, 2), 0, 1), "", ""},
		"against its aim":          {idler{}, hot(counts(2, 2), 0, 1), judge.Traffic, finding.OverloadedNode},
		"empty":                    {idler{}, counts(4, 0), "", finding.UnusedNode},
		"empty beside pins":        {idler{}, counts(4, 0).Pin("a", 0, 1, 2, 3), judge.Shards, ""},
		"empty beside a hot shard": {idler{}, hot(counts(1, 8, 0), 0), judge.Traffic, ""},
		"empty in an upgrade":      {idler{}, counts(4, 0).Version("2", "b"), "", ""},
	} {
		settle := &lab.Settle{Quiet: 3, Balances: strings.Fields(c.aim)}
		run, err := lab.Simulate(t.Context(), lab.Native(name, c.strategy), c.cluster, lab.Options{Settle: settle})
		require.NoError(t, err)
		assert.EqualValues(t, c.want, append(run.Findings, lab.Finding{})[0].Name, name)
	}
}

func TestFailureNamesTheSmallestSizeAndRepeats(t *testing.T) {
	s := lab.Native("broken", balancer{failsFrom: 500})
	o := Options{Seed: largeEvery - 1, Histories: 1, MaxShards: 1000}
	first, err := Run(t.Context(), s, o)
	require.NoError(t, err)
	require.Len(t, first, 1)
	assert.Contains(t, first[0].Detail, "500 shards")
	again, err := Run(t.Context(), s, o)
	require.NoError(t, err)
	assert.Equal(t, first, again)
}

func TestAllowFollowsTheConfiguration(t *testing.T) {
	scenarios, err := scenario.Parse("two.toml", []byte(`nodes = [{ name = "a", roles = ["db"] }]
shards = 1
scenario = [
  { name = "default", op = "play", allow.one-zone = "for all" },
  { name = "configured", op = "play", allow.unused-node = "for one", config = { ratio = 1.0 } },
]`), scenario.ToPlay)
	require.NoError(t, err)
	s := &searcher{ctx: t.Context(), strategy: lab.Native("right", balancer{})}
	profiles, err := s.profiles(&Options{Scenarios: scenarios})
	require.NoError(t, err)
	require.Len(t, profiles, 2)
	assert.Equal(t, map[string]string{"one-zone": "for all"}, profiles[0].allow)
	assert.Equal(t, map[string]string{"one-zone": "for all", "unused-node": "for one"}, profiles[1].allow)
	always, sometimes := (&Options{Scenarios: scenarios}).Allowed()
	assert.Equal(t, [][]string{{"one-zone"}, {"unused-node"}}, [][]string{always, sometimes})
	text := generate(1, profiles[1], &Options{MaxShards: 100}).scenario("", "")
	assert.Contains(t, text, "config = { ratio = 1.0 }")
	assert.Contains(t, text, `roles = ["db"]`)
}

func TestProbeLearnsWhatIsBalanced(t *testing.T) {
	for name, want := range map[string][]string{
		"balanced": {"traffic", "bytes"}, "leastshard": {"shards"}, "rendezvous": nil,
	} {
		native, _ := strategies.Native(name)
		var p profile
		require.NoError(t, (&searcher{ctx: t.Context(), strategy: lab.Native(name, native)}).probe(&p))
		assert.Equal(t, want, p.balances, name)
	}
}

func TestGoalIsAssessedAmongThePreferredNodes(t *testing.T) {
	h := &history{
		profile: &profile{}, nodes: []node{{name: "a", zone: "z1"}, {name: "b"}}, shards: 12, quiet: 3,
		rules: rules{prefer: "zone=z1"}, steps: []step{{}},
	}
	parsed, err := scenario.Parse("prefer.toml", []byte(h.scenario("prefer", "")))
	require.NoError(t, err)
	run, err := parsed[0].Play(t.Context(), lab.Native("even", withGoal{}))
	require.NoError(t, err)
	assert.Equal(t, &lab.GoalReport{Measure: judge.Shards, Shares: map[string]float64{"a": 1}}, run.Goal)
}
