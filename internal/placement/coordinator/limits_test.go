package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies/leastshard"
)

// roomForFive allows a cost of 55 on a worker, or 1000 if its name is "large".
type roomForFive struct{}

func (roomForFive) Policy(*policy.Config) policy.Policy {
	return policy.Policy{Limit: []policy.Limit{{Name: "memory", Of: "cost", Hard: true,
		Most: func(n *pluginapi.Node) uint64 { return map[bool]uint64{false: 55, true: 1000}[n.Name == "large"] },
	}}}
}

type evenCost struct{}

func (evenCost) Policy(*policy.Config) policy.Policy {
	return policy.Policy{Balance: []policy.Load{{Of: "cost"}}}
}

// oneFreePlace evens out the cost, with room for four shards on a worker, and five on w3.
type oneFreePlace struct{}

func (oneFreePlace) Policy(c *policy.Config) policy.Policy {
	p := evenCost{}.Policy(c)
	p.Limit = []policy.Limit{{Of: policy.Shards, Hard: true,
		Most: func(n *pluginapi.Node) uint64 { return map[bool]uint64{false: 4, true: 5}[n.Name == "w3"] },
	}}
	return p
}

// onlyPlaces has the limit of oneFreePlace, and balances no metric.
type onlyPlaces struct{}

func (onlyPlaces) Policy(c *policy.Config) policy.Policy {
	return policy.Policy{Limit: oneFreePlace{}.Policy(c).Limit}
}

// shortPlans plans fewer moves than it is offered, like a strategy that saves fuel.
type shortPlans struct{ leastshard.Strategy }

func (shortPlans) Terms(*pluginapi.Snapshot) (pluginapi.Terms, error) { return pluginapi.Terms{}, nil }

func (s shortPlans) Rebalance(in *pluginapi.Snapshot) (pluginapi.Plan, error) {
	plan, err := s.Strategy.Rebalance(in)
	plan.Moves = plan.Moves[:min(len(plan.Moves), 150)]
	return plan, err
}

func TestLargePlansOfAWorkerTypeFollowEachOtherAtOnce(t *testing.T) {
	r := newWorkerRig(t, 3000, nil)
	r.readTerms()
	spec := specOf("short plans")
	spec.MovesPass = 0
	require.Empty(t, r.ask(SwapStrategy{Type: "t", Spec: spec}).Err)
	r.establish(1)
	w := r.add("")
	assert.Less(t, r.until(func() bool { return w.shards() >= 1400 }), 5*time.Second)
}

// namedPolicies are strategies that modules runs with a memo.
var namedPolicies = map[[32]byte]pluginapi.Strategy{
	specOf("five").Digest: policy.Strategy[roomForFive]{}, specOf("five too").Digest: policy.Strategy[roomForFive]{},
	specOf("cost").Digest:           policy.Strategy[evenCost]{},
	specOf("one free place").Digest: policy.Strategy[oneFreePlace]{},
	specOf("places").Digest:         policy.Strategy[onlyPlaces]{},
	specOf("gpu").Digest:            policy.Strategy[halfOnGPUs]{},
	specOf("whole numbers").Digest:  withoutFractions{},
	specOf("zones").Digest:          policy.Strategy[limitInZone]{},
	specOf("short plans").Digest:    shortPlans{},
}

// newLimitedRig has 4 shards on each of the workers w1, w2 and w3. Each costs 10.
func newLimitedRig(t *testing.T, strategy string, edit func(*protocol.WorkerSettings)) *ruledRig {
	r := &ruledRig{newWorkerRig(t, 12, edit), map[string]*testWorker{}}
	r.readTerms()
	r.m.cfg.MonitorStrategies, r.settings.Metrics = true, []string{"cost"}
	g := r.workerType("t", 12)
	g.Findings.Enforce = true
	r.file(g)
	for _, name := range []string{"w1", "w2", "w3"} {
		r.join(name)
	}
	r.run(3 * workerLease)
	r.swap(strategy)
	r.run(workerLease)
	require.Equal(t, 12, r.running())
	return r
}

func (r *ruledRig) join(name string) {
	r.named[name] = r.add(name)
	r.named[name].load = func(uint32) float64 { return 10 }
}

func (r *ruledRig) shardsOn(name string) (shards []uint32) {
	for shard := range uint32(12) {
		if r.owner(int(shard)) == name {
			shards = append(shards, shard)
		}
	}
	return shards
}

// runWithin fails as soon as w1 or w2 has more than five shards.
func (r *ruledRig) runWithin(d time.Duration) {
	r.Helper()
	for end := r.at.Add(d); r.at < end; {
		r.tick()
		require.LessOrEqual(r, max(len(r.shardsOn("w1")), len(r.shardsOn("w2"))), 5)
	}
}

func TestShardsWaitForRoom(t *testing.T) {
	for name, fault := range map[string]modules{"a policy": {}, "a trap": {fails: true}, "ignored": {ignores: true}} {
		t.Run(name, func(t *testing.T) {
			r := newLimitedRig(t, "five", nil)
			*r.modules = fault
			r.named["w3"].silent = true
			r.runWithin(2 * time.Minute)
			assert.Equal(t, 10, r.running())
			assert.Equal(t, fault.fails, len(r.m.Findings("t")) > 0, "only failed calls are a finding")
			assert.Contains(t, r.m.Obstacles("t", sharding.ShardID(r.shardsOn("")[0])).Blocked, `hard Limit "memory"`)

			r.failOver()
			r.runWithin(time.Minute)
			r.join("w4")
			r.runWithin(time.Second)
			assert.Equal(t, 12, r.running())
			assert.Equal(t, "five", r.active(), "leastshard has no limit")
		})
	}
}

// w2 reports late. By the mean of the known figures, the fallback would find room on it.
func TestNewLeaderWaitsForTheFiguresOfANode(t *testing.T) {
	r := newLimitedRig(t, "five", nil)
	r.named["w3"].silent = true
	r.runWithin(time.Minute)
	small := protocol.ShardValue{Shard: sharding.ShardID(r.shardsOn("")[0]), Value: 7}
	r.failOver()
	r.m.loads.Restore(r.at, &protocol.LoadBackup{
		Metrics: []protocol.Metric{{Type: "t", Name: "cost", Shards: []protocol.ShardValue{small}}},
	})
	r.modules.fails, r.named["w1"].nextAt, r.named["w2"].nextAt = true, r.at, r.at.Add(2*time.Second)
	r.runWithin(time.Minute)
}

func TestRollbackKeepsAHardLimit(t *testing.T) {
	r := newLimitedRig(t, "five", nil)
	r.swap("five too")
	r.modules.fails = true
	r.run(time.Minute)
	assert.Equal(t, "five", r.active())
}

func TestOperatorsObeyAHardLimit(t *testing.T) {
	r := newLimitedRig(t, "five", nil)
	move := func(from string) Request { return MoveShard{"t", sharding.ShardID(r.shardsOn(from)[0]), "w1", ""} }
	proposed := r.step(Requested{ID: 1, Request: move("w2")})
	refusal := of[Answer](r.step(Requested{ID: 2, Request: move("w3")}))[0]
	assert.Contains(t, refusal.Err, `hard Limit "memory"`, "the first move is on its way into the log")
	r.commit(proposed)
	assert.Equal(t, CodeRefused, r.ask(move("w3")).Code, "and now in progress")
	assert.Equal(t, CodeRefused, r.ask(PinShard{"t", sharding.ShardID(r.shardsOn("w3")[0]), "w1", "", false}).Code)
	assert.Empty(t, r.ask(PinShard{"t", sharding.ShardID(r.shardsOn("w1")[0]), "w1", "", false}).Err,
		"it is there already")
}

func TestPinnedShardsWaitForRoom(t *testing.T) {
	r := newLimitedRig(t, "leastshard", nil)
	r.named["w3"].hangs = true // so the pins are still to be followed after the swap
	for _, shard := range r.shardsOn("w3") {
		require.Empty(t, r.ask(MoveShard{"t", sharding.ShardID(shard), "w2", ""}).Err)
		require.Empty(t, r.ask(PinShard{"t", sharding.ShardID(shard), "w1", "", false}).Err)
	}
	r.swap("five")
	r.named["w3"].silent = true
	r.until(func() bool { return len(r.shardsOn("w3")) == 0 })
	r.runWithin(time.Minute)
	assert.Len(t, r.shardsOn("w1"), 5)
}

func TestLessPreferredWorkersTakeWhatDoesNotFit(t *testing.T) {
	r := newLimitedRig(t, "five", nil)
	for _, w := range r.named {
		w.silent = true
	}
	for _, name := range []string{"w1", "large"} {
		r.join(name)
		r.named[name].call.Zone = name
	}
	rule := protocol.SetRule{Type: "t", Rule: protocol.RulePrefer, Selectors: []string{"zone=w1"}}
	require.Empty(t, r.ask(SetRule{Body: rule}).Err)
	r.runWithin(time.Minute)
	assert.Equal(t, []int{5, 7}, []int{r.named["w1"].shards(), r.named["large"].shards()})
}

// heat makes some shards of w1 cost 100.
func (r *ruledRig) heat(shards int) (hot []uint32) {
	hot = r.shardsOn("w1")[:shards]
	for _, w := range r.named {
		w.load = func(i uint32) float64 { return map[bool]float64{false: 10, true: 100}[slices.Contains(hot, i)] }
	}
	return hot
}

// At this start rate, the window has room for one move.
func TestExchangeByRelease(t *testing.T) {
	r := newLimitedRig(t, "cost", func(s *protocol.WorkerSettings) { s.MaxShards, s.StartEvery = 4, 1_000_000 })
	assert.True(t, r.input.Stoppable)
	assert.EqualValues(t, 4, r.input.MaxShards)
	hot := r.heat(2)
	r.named["w2"].hangs, r.named["w3"].hangs, r.notes = true, true, nil
	r.until(func() bool { return len(r.shardsOn("")) > 0 })
	assert.Len(t, r.input.Busy, 1, "the other shard has begun to stop at the same time")
	r.run(5 * time.Second)
	require.Len(t, r.shardsOn(""), 1)

	r.named["w2"].hangs, r.named["w3"].hangs = false, false
	r.until(func() bool { return len(r.m.StrategyInput("t").Busy) == 0 })
	assert.Less(t, r.until(func() bool { return r.running() == 12 }), 1500*time.Millisecond)
	assert.NotEqual(t, r.owner(int(hot[0])), r.owner(int(hot[1])))
	assert.False(t, slices.ContainsFunc(r.notes, func(n Note) bool { return n.Level == Warn }), "%v", r.notes)
}

func TestReleasedShardIsAskedForWhenItsPartnerStops(t *testing.T) {
	r := newLimitedRig(t, "cost", func(s *protocol.WorkerSettings) { s.MaxShards = 4 })
	r.m.schedulers.RebalanceInterval = time.Minute
	r.heat(2)
	r.named["w2"].hangs, r.named["w3"].hangs = true, true
	r.until(func() bool { return len(r.shardsOn("")) > 0 })
	r.run(time.Second)
	r.named["w2"].hangs, r.named["w3"].hangs = false, false
	assert.Less(t, r.until(func() bool { return r.running() == 12 }), time.Second)
}

func TestSecondMoveOfAnExchangeFollowsSoon(t *testing.T) {
	r := newLimitedRig(t, "one free place", nil)
	hot := r.heat(3)
	r.until(func() bool { return len(r.shardsOn("w2")) == 3 })
	assert.Less(t, r.until(func() bool { return len(r.shardsOn("w2")) == 4 }), 3*time.Second)
	assert.True(t, slices.ContainsFunc(hot, func(shard uint32) bool { return r.owner(int(shard)) == "w2" }))
}

func TestOneSpikeDoesNotKeepAShardDownForGood(t *testing.T) {
	r := newLimitedRig(t, "five", nil)
	spiked := r.shardsOn("w1")[0]
	r.named["w1"].load = func(shard uint32) float64 { return map[bool]float64{false: 10, true: 1e5}[shard == spiked] }
	for end := r.at.Add(2 * time.Minute); r.at < end && r.owner(int(spiked)) != ""; {
		r.tick()
	}
	r.named["w1"].load = r.named["w2"].load
	r.run(9 * time.Minute)
	assert.Equal(t, 11, r.running())
	r.run(2 * time.Minute)
	assert.Equal(t, 12, r.running())
}
