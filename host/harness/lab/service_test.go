package lab_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/pluginapi"
)

// sticky returns 20 callers for each shard, who send up to 200 messages a second to it.
func sticky(shards int) lab.Callers {
	return lab.Callers{Count: 20 * shards, Sticky: 20 * shards, Think: 100 * time.Millisecond,
		Demand: func(int) []float64 { return slices.Repeat([]float64{1}, shards) }}
}

func sized(shards int) pluginapi.ShardLoads {
	return pluginapi.ShardLoads{Bytes: slices.Repeat([]uint64{100}, shards)}
}

func TestStrategiesSeeSlowAndFailingNodes(t *testing.T) {
	callers := sticky(3)
	callers.Think /= 10
	o := lab.Options{Rounds: 30, Service: &lab.Service{Rate: 10_000, Callers: callers}, Events: []lab.Event{
		{Round: 3, Kind: lab.Slow, Node: "b", Factor: 20}, {Round: 1, Kind: lab.Fail, Node: "c", Share: 0.5},
		{Round: 21, Kind: lab.Slow, Node: "b", Factor: 1}, {Round: 21, Kind: lab.Fail, Node: "c"}}}
	s := &scripted{}
	run := s.play(t, lab.NewCluster(3, 3).Even().Capacity(200, "a"), sized(3), o)
	in := s.rebalanced[19]
	sound, slow, failing := in.Nodes[0].Load, in.Nodes[1].Load, in.Nodes[2].Load
	assert.InEpsilonSlice(t, []uint64{100_000, 2_000_000, 50, 1_000_000, 500_000, 2000, 28_000, 500},
		[]uint64{sound.Busy.Value, sound.Handled.Value, sound.ServiceTime.Value, slow.Busy.Value, slow.Handled.Value,
			slow.ServiceTime.Value, slow.Delay.Value, failing.Failures.Value}, 0.1)
	assert.Equal(t, pluginapi.Known(0), sound.Failures)
	assert.InEpsilon(t, 500_000, in.Load.RateFast[1], 0.1, "the slow node looks idle")
	assert.InEpsilon(t, 3500, run.Rounds[19].Load.Served.Throughput, 0.1)
	assert.InEpsilon(t, 6000, run.Rounds[29].Load.Served.Throughput, 0.1, "both have recovered")
	assert.Zero(t, run.Rounds[29].Load.Served.Failed)

	again := (&scripted{}).play(t, lab.NewCluster(3, 3).Even().Capacity(200, "a"), sized(3), o)
	assert.Equal(t, run.Rounds, again.Rounds)
}

func TestThroughputFollowsPlacement(t *testing.T) {
	s := &scripted{moves: map[int][]pluginapi.Move{10: {{Shard: 1, Target: 1}}}}
	run := s.play(t, lab.NewCluster(2, 2).AllOn("a"), sized(2),
		lab.Options{Rounds: 20, Service: &lab.Service{Rate: 100, Callers: sticky(2)}})
	assert.InEpsilon(t, 150, lab.ServedIn(run).Throughput, 0.05, "100 before the move, and 200 after it")
	assert.Greater(t, run.Rounds[9].Load.Served.P99, run.Rounds[19].Load.Served.P99)
}

func TestOtherTypes(t *testing.T) {
	other := lab.OtherType{Name: "cart", Shards: 3, Callers: sticky(3),
		Workload: func(int) (_, _ pluginapi.ShardLoads) { return sized(3), sized(3) }}
	// The calls alternate between the types, so the 20th is cart's in round 10.
	s := &scripted{moves: map[int][]pluginapi.Move{20: {{Shard: 2, Target: 1}}}}
	run := s.play(t, lab.NewCluster(2, 2).Even(), sized(2), lab.Options{Rounds: 12,
		Service: &lab.Service{Rate: 10_000, Callers: sticky(2), Others: []lab.OtherType{other}},
		Events:  []lab.Event{{Round: 12, Kind: lab.Crash, Node: "b"}}})
	own, cart := s.rebalanced[18], s.rebalanced[19]
	require.Equal(t, "cart", cart.Type)
	a := own.Nodes[0].Load
	assert.InEpsilon(t, 600_000, a.OtherRate.Value, 0.05)
	assert.Equal(t, []uint64{4, 300, 400}, []uint64{a.Shards.Value, a.OtherBytes.Value, a.Bytes.Value})
	assert.Equal(t, a.Work.Value-uint64(own.Load.Work[0]), a.OtherWork.Value)
	assert.Equal(t, pluginapi.Known(uint64(own.Load.Work[0])), cart.Nodes[0].Load.OtherWork)
	assert.Equal(t, a.Work, cart.Nodes[0].Load.Work)
	assert.Equal(t, pluginapi.Known(100), s.rebalanced[20].Nodes[1].Load.OtherBytes, "sums follow a move")

	r := run.Rounds[9]
	assert.Equal(t, []lab.Move{{Shard: 2, From: "a", To: "b", Type: "cart"}}, r.Moves)
	assert.Equal(t, []any{uint64(100), uint64(500), 1.6}, []any{r.Load.Copied, r.Load.Stored, r.Load.Bytes})
	assert.Equal(t, []lab.Home{{Shard: 1, Node: "a"}, {Shard: 2, Node: "a", Type: "cart"}}, run.Rounds[11].Homes)
}

func TestBadService(t *testing.T) {
	load := func(int) (_, _ pluginapi.ShardLoads) { return }
	good := &lab.Service{Rate: 1, Callers: sticky(2)}
	slow := func(node string, factor float64) []lab.Event {
		return []lab.Event{{Round: 1, Kind: lab.Slow, Node: node, Factor: factor}}
	}
	for want, o := range map[string]lab.Options{
		"set Options.Service":     {Events: slow("a", 2)},
		"needs a Workload":        {Service: good},
		"the rate is 0":           {Workload: load, Service: &lab.Service{Callers: sticky(2)}},
		"the demand has 3 shards": {Workload: load, Service: &lab.Service{Rate: 1, Callers: sticky(3)}},
		"want a factor above 0":   {Workload: load, Service: good, Events: slow("a", 0)},
		`there is no node "x"`:    {Workload: load, Service: good, Events: slow("x", 2)},
	} {
		_, err := lab.Simulate(t.Context(), lab.Native("scripted", &scripted{}), lab.NewCluster(2, 2), o)
		assert.ErrorContains(t, err, want)
	}
}
