package lab_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/pluginapi"
)

// scripted makes the moves of each round, allocates to the first candidate, and keeps its inputs.
type scripted struct {
	moves                 map[int][]pluginapi.Move
	standbys              map[int][]pluginapi.StandbyMove
	named                 []int // the standbys of each shard that it allocates
	strands               bool  // it allocates to no node
	rebalanced, allocated []*pluginapi.Snapshot
}

func keep(s *pluginapi.Snapshot) *pluginapi.Snapshot {
	kept, _ := lab.FromSnapshot(s).Snapshot()
	return kept
}

func (s *scripted) Allocate(in *pluginapi.Snapshot, shards []uint32) (pluginapi.Homes, error) {
	s.allocated = append(s.allocated, keep(in))
	if s.strands {
		return pluginapi.Homes{Nodes: slices.Repeat([]int{pluginapi.NoTarget}, len(shards))}, nil
	}
	homes := pluginapi.Homes{Nodes: slices.Repeat(in.Candidates[:1], len(shards))}
	if s.named != nil {
		homes.Standbys = slices.Repeat([][]int{s.named}, len(shards))
	}
	return homes, nil
}

func (s *scripted) Rebalance(in *pluginapi.Snapshot) (pluginapi.Plan, error) {
	s.rebalanced = append(s.rebalanced, keep(in))
	return pluginapi.Plan{Moves: s.moves[len(s.rebalanced)], Standbys: s.standbys[len(s.rebalanced)]}, nil
}

// play runs a steady load that is reported exactly.
func (s *scripted) play(t *testing.T, c *lab.Cluster, load pluginapi.ShardLoads, o lab.Options) *lab.Run {
	t.Helper()
	o.Workload = func(int) (_, _ pluginapi.ShardLoads) { return load, load }
	run, err := lab.Simulate(t.Context(), lab.Native("scripted", s), c, o)
	require.NoError(t, err)
	require.Nil(t, run.Failed())
	require.Len(t, run.Rounds, o.Rounds)
	return run
}

func TestLoadImbalance(t *testing.T) {
	for name, tc := range map[string]struct {
		c    *lab.Cluster
		rate []uint32
		want float64
	}{
		"even":                {lab.NewCluster(2, 0).Counts(2, 2), []uint32{1, 1, 1, 1}, 1},
		"uneven":              {lab.NewCluster(2, 0).Counts(3, 1), []uint32{1, 1, 1, 1}, 1.5},
		"even by capacity":    {lab.NewCluster(2, 0).Counts(3, 1).Capacity(300, "a"), []uint32{1, 1, 1, 1}, 1},
		"hot shard alone":     {lab.NewCluster(2, 0).Counts(1, 3), []uint32{10, 1, 1, 1}, 1},
		"hot shard not alone": {lab.NewCluster(2, 0).Counts(2, 2), []uint32{10, 1, 1, 1}, 1.1},
		"hot on a small node": {lab.NewCluster(2, 0).Counts(1, 1).Capacity(200, "b"), []uint32{10, 1}, 2},
		"no candidate":        {lab.NewCluster(3, 0).Counts(1, 1, 1).Candidate(false, "c"), []uint32{1, 1, 9}, 1},
		"weights of 0":        {lab.NewCluster(2, 0).Counts(3, 1).Capacity(0), []uint32{1, 1, 1, 1}, 1.5},
		"idle":                {lab.NewCluster(2, 0).Counts(2, 0), []uint32{0, 0}, 0},
	} {
		run := new(scripted).play(t, tc.c, pluginapi.ShardLoads{Rate: tc.rate}, lab.Options{Rounds: 1})
		assert.Equal(t, &lab.RoundLoad{Traffic: tc.want}, run.Rounds[0].Load, name)
	}
}

// A move shows in the imbalance of the next round, copies unless it goes to the standby, and is undone by a prompt
// return.
func TestCostOfMoves(t *testing.T) {
	to := func(node int) []pluginapi.Move { return []pluginapi.Move{{Shard: 0, Target: node}} }
	load := pluginapi.ShardLoads{Bytes: []uint64{100, 100}}
	for name, tc := range map[string]struct {
		standby        bool
		handoff        int
		moves          map[int][]pluginapi.Move
		copied, undone int
	}{
		"there":               {moves: map[int][]pluginapi.Move{1: to(1)}, copied: 100},
		"and back":            {moves: map[int][]pluginapi.Move{1: to(1), 16: to(0)}, copied: 200, undone: 1},
		"and back much later": {moves: map[int][]pluginapi.Move{1: to(1), 17: to(0)}, copied: 200},
		"in a circle":         {moves: map[int][]pluginapi.Move{1: to(1), 2: to(2), 3: to(0)}, copied: 300, undone: 1},
		"slowly": {handoff: 2, moves: map[int][]pluginapi.Move{1: to(1), 5: to(0)}, copied: 200,
			undone: 1},
		"to the standby":   {standby: true, moves: map[int][]pluginapi.Move{1: to(1), 2: to(0)}, undone: 1},
		"past the standby": {standby: true, moves: map[int][]pluginapi.Move{1: to(2)}, copied: 100},
		"without a target": {moves: map[int][]pluginapi.Move{1: to(1), 2: to(pluginapi.NoTarget)}, copied: 200,
			undone: 1},
	} {
		c := lab.NewCluster(20, 2).AllOn("a")
		if tc.standby {
			c.Standby("b", 0, 1)
		}
		run := (&scripted{moves: tc.moves}).play(t, c, load, lab.Options{Rounds: 20, Handoff: tc.handoff})
		copied, undone := 0, 0
		for _, r := range run.Rounds {
			copied, undone = copied+int(r.Load.Copied), undone+r.Load.Undone
		}
		assert.Equal(t, []int{tc.copied, tc.undone}, []int{copied, undone}, name)
		assert.Equal(t, 2.0, run.Rounds[0].Load.Bytes, name)
		assert.Equal(t, 1.0, run.Rounds[max(1, tc.handoff)].Load.Bytes, name)
		assert.Empty(t, run.Cycles, name)
	}
}

// The load of a shard outlasts its owner, and its age starts again.
func TestReportedLoadAfterACrash(t *testing.T) {
	s, load := new(scripted), pluginapi.ShardLoads{Rate: []uint32{5, 7}, Bytes: []uint64{50, 70}}
	crash := lab.Options{Rounds: 3, Events: []lab.Event{{Round: 2, Kind: lab.Crash, Node: "b"}}}
	run := s.play(t, lab.NewCluster(2, 2).Even(), load, crash)
	require.Len(t, s.allocated, 1)
	assert.Equal(t, load.Rate, s.allocated[0].Load.Rate)
	assert.Equal(t, []uint32{3604, pluginapi.UnknownLoad}, s.allocated[0].Load.Age)
	assert.Equal(t, load.Bytes, s.rebalanced[1].Load.Bytes)
	assert.Equal(t, []uint32{3606, 2}, s.rebalanced[2].Load.Age)
	assert.Equal(t, pluginapi.NodeLoad{Rate: pluginapi.Known(12), Bytes: pluginapi.Known(120),
		Shards: pluginapi.Known(2), OtherBytes: pluginapi.Known(0)}, s.rebalanced[2].Nodes[0].Load)
	assert.EqualValues(t, 2000, s.rebalanced[2].Now-s.rebalanced[1].Now)
	assert.Zero(t, run.Rounds[1].Load.Copied)

	// A standby takes over unasked. After 10 s it gets a standby of its own, whose bytes count on its node.
	s, crash.Rounds = new(scripted), 9
	run = s.play(t, lab.NewCluster(3, 2).Even().Standby("c", 0, 1), load, crash)
	assert.Empty(t, s.allocated)
	assert.Equal(t, "c", run.End.Owner(1))
	assert.Equal(t, []uint32{1, pluginapi.NoOwner}, s.rebalanced[2].Standby)
	assert.EqualValues(t, 70, run.Rounds[6].Load.HostCopied)
	assert.Equal(t, []uint32{1, 0}, s.rebalanced[8].Standby)
	assert.Equal(t, pluginapi.Known(120), s.rebalanced[8].Nodes[0].Load.Bytes)
}

func TestWorkloadOfAnotherSize(t *testing.T) {
	_, err := lab.Simulate(t.Context(), lab.Native("scripted", new(scripted)), lab.NewCluster(2, 3), lab.Options{
		Workload: func(int) (actual, _ pluginapi.ShardLoads) { actual.Rate = []uint32{1}; return }})
	assert.EqualError(t, err, "round 1: the workload has 1 shards, the cluster has 3")
}

// A strategy must not look cheap and balanced because it leaves shards on a node that drains.
func TestStrandedShardsAreUnowned(t *testing.T) {
	load := pluginapi.ShardLoads{Rate: []uint32{5, 7}}
	o := lab.Options{Rounds: 3, Events: []lab.Event{{Round: 2, Kind: lab.Drain, Node: "a"}}}
	assert.Zero(t, new(scripted).play(t, lab.NewCluster(2, 2).Even(), load, o).Rounds[1].Load.Unowned)
	assert.Equal(t, 1, (&scripted{strands: true}).play(t, lab.NewCluster(2, 2).Even(), load, o).Rounds[1].Load.Unowned)
}

func TestAveragesFollowAMove(t *testing.T) {
	s := &scripted{moves: map[int][]pluginapi.Move{2: {{Shard: 0, Target: 1}}}}
	load := pluginapi.ShardLoads{RateFast: []uint32{5, 7}, RateSlow: []uint32{50, 70}, Work: []uint32{1, 2}}
	c := lab.NewCluster(2, 2).Load(pluginapi.NodeLoad{OtherRate: pluginapi.Known(1000)}, "b")
	s.play(t, c, load, lab.Options{Rounds: 3})
	assert.Equal(t, []uint32{pluginapi.UnknownLoad, pluginapi.UnknownLoad}, s.rebalanced[0].Load.RateSlow)
	load.Age = []uint32{2, 4}
	assert.Equal(t, load, s.rebalanced[2].Load)
	k := pluginapi.Known
	assert.Equal(t, pluginapi.NodeLoad{RateFast: k(1005), RateSlow: k(1050), Work: k(1), OtherRate: k(1000),
		Shards: k(1)}, s.rebalanced[2].Nodes[1].Load)
}

func TestStrategyPlacesStandbys(t *testing.T) {
	load := pluginapi.ShardLoads{Bytes: []uint64{100}}
	s := &scripted{named: []int{3, 2}, standbys: map[int][]pluginapi.StandbyMove{2: {{Shard: 0, From: 2, To: 1}}},
		moves: map[int][]pluginapi.Move{3: {{Shard: 0, Target: 1}}}}
	crash := lab.Options{Rounds: 70, Events: []lab.Event{{Round: 5, Kind: lab.Crash, Node: "b"}}}
	run := s.play(t, lab.NewCluster(4, 1).Standby("").Standby2(""), load, crash)
	var replicas []string
	for _, in := range append(s.rebalanced[:4:4], s.rebalanced[69]) { // the host waits two minutes for b
		name := func(column []uint32) string { return in.Nodes[column[0]].Name }
		replicas = append(replicas, name(in.Owners)+name(in.Standby)+name(in.Standby2))
	}
	assert.Equal(t, []string{"adc", "adc", "adb", "bda", "adc"}, replicas)
	assert.Equal(t, []lab.Move{{From: "c", To: "b"}}, run.Rounds[1].Standbys)
	assert.Equal(t, []uint64{100, 0}, []uint64{run.Rounds[1].Load.Copied, run.Rounds[2].Load.Copied})

	// The type decides how many standbys there are.
	s = &scripted{named: []int{3, 2}}
	s.play(t, lab.NewCluster(4, 1).Standby(""), load, lab.Options{Rounds: 1})
	assert.Equal(t, [][]uint32{{3}, nil}, [][]uint32{s.rebalanced[0].Standby, s.rebalanced[0].Standby2})

	// Without a workload, a standby that goes back and forth is a cycle.
	s = &scripted{standbys: map[int][]pluginapi.StandbyMove{1: {{From: 1, To: 2}}, 2: {{From: 2, To: 1}}}}
	run, err := lab.Simulate(t.Context(), lab.Native("scripted", s), lab.NewCluster(3, 1).Even().Standby("b", 0),
		lab.Options{})
	require.NoError(t, err)
	assert.Equal(t, []lab.Cycle{{Length: 2}}, run.Cycles)
}

func TestCopyBudget(t *testing.T) {
	all := []pluginapi.Move{{Shard: 0, Target: 1}, {Shard: 1, Target: 1}, {Shard: 2, Target: 1}, {Shard: 3, Target: 1}}
	s := &scripted{moves: map[int][]pluginapi.Move{1: all},
		standbys: map[int][]pluginapi.StandbyMove{2: {{Shard: 2, From: 2, To: 1}}}}
	c := lab.NewCluster(3, 4).AllOn("a").Standby("c", 0, 1, 2).Standby("b", 3)
	run := s.play(t, c, pluginapi.ShardLoads{Bytes: slices.Repeat([]uint64{1 << 30}, 4)},
		lab.Options{Rounds: 2, CopyBudget: 30})
	assert.Equal(t, []string{"b", "b", "a", "b"},
		[]string{run.End.Owner(0), run.End.Owner(1), run.End.Owner(2), run.End.Owner(3)},
		"the second copy overdraws the budget, and the move to a standby is free")
	assert.Equal(t, []int{1, 1}, []int{run.Rounds[0].Load.Deferred, run.Rounds[1].Load.Deferred})
	assert.Empty(t, run.Rounds[1].Standbys)
}

func TestTheClockIsTheSameWithoutAWorkload(t *testing.T) {
	cluster := func() *lab.Cluster { return lab.NewCluster(2, 2).Even().Age(10, 0, 1) }
	moves := map[int][]pluginapi.Move{2: {{Shard: 0, Target: 1}}}
	with, without := &scripted{moves: moves}, &scripted{moves: moves}
	with.play(t, cluster(), pluginapi.ShardLoads{Rate: []uint32{5, 7}}, lab.Options{Rounds: 5})
	_, err := lab.Simulate(t.Context(), lab.Native("scripted", without), cluster(), lab.Options{Rounds: 5})
	require.NoError(t, err)
	require.Len(t, without.rebalanced, len(with.rebalanced))
	for i, want := range with.rebalanced {
		assert.Equal(t, want.Now, without.rebalanced[i].Now, "call %d", i)
		assert.Equal(t, want.Load.Age, without.rebalanced[i].Load.Age, "call %d", i)
	}
}

// The host refuses to move a shard that is pinned to an absent node. A strategy that is not told so proposes the same
// moves for ever, and never gets to the others.
func TestPinToAnAbsentNodeIsShown(t *testing.T) {
	s, c := new(scripted), lab.NewCluster(3, 1).AllOn("a").Standby("c", 0).Pin("a", 0)
	s.play(t, c, sized(1), lab.Options{Rounds: 2, Events: []lab.Event{{Round: 2, Kind: lab.Away, Node: "a"}}})
	in := s.rebalanced[1]
	assert.Equal(t, []pluginapi.Pin{{Shard: 0, Node: in.NodeIndex("c")}}, in.Pinned)
}
