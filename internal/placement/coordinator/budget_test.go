package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// budgeted has twelve shards of 1 GiB on three nodes, and a budget for three copies an hour.
type budgeted struct{ *keepers }

func newBudgeted(t *testing.T, standby uint8) budgeted {
	k := budgeted{newKeepers(t, 12, standby, "a", "b", "c")}
	k.passes(3)
	k.m.schedulers.CopyBudget, k.moves = 25, 0
	k.report()
	return k
}

func (k budgeted) report() {
	for _, node := range []string{"a", "b", "c"} {
		load := &protocol.NodeLoad{State: &protocol.StateLoad{}}
		for _, s := range k.shards() {
			load.State.Shards = append(load.State.Shards,
				protocol.ShardStateLoad{Type: "t", Shard: s.Shard, Bytes: 1 << 30})
		}
		k.do(Received{who(node), &protocol.Renew{Load: load}})
	}
}

// rebalance answers the next pass with a plan, and carries out what the leader makes of it. It returns the warnings.
func (k budgeted) rebalance(plan func(*pluginapi.Snapshot) pluginapi.Plan) (warnings []Note) {
	k.at = k.at.Add(3 * time.Second)
	asks := of[AskStrategy](k.commit(k.step(Ticked{Wall: 1})))
	require.Len(k, asks, 1)
	for _, n := range of[Note](k.do(StrategyAnswered{Ask: asks[0].Ask, Plan: plan(asks[0].Input)})) {
		if n.Kind == NoteCopiesDeferred {
			warnings = append(warnings, n)
		}
	}
	return warnings
}

// copying counts the shards that are being copied or handed off.
func (k budgeted) copying() (n int) {
	for _, s := range k.shards() {
		if s.State == protocol.Moving || !s.Copies.Joiner().IsZero() {
			n++
		}
	}
	return n
}

// rotate moves every shard that is at rest to the next node.
func rotate(s *pluginapi.Snapshot) pluginapi.Plan {
	plan, at := pluginapi.Plan{Reason: "restless"}, s.Placement()
	for i, owner := range s.Owners {
		if at.Movable(uint32(i)) {
			plan.Moves = append(plan.Moves, pluginapi.Move{Shard: uint32(i), Target: int(owner+1) % len(s.Nodes)})
		}
	}
	return plan
}

func TestCopyBudgetDefersAStrategysCopies(t *testing.T) {
	k := newBudgeted(t, 0)
	warnings := k.rebalance(rotate)
	assert.Equal(t, 3, k.copying())
	require.Len(t, warnings, 1)
	assert.Equal(t, 9, warnings[0].Count)
	assert.Empty(t, k.rebalance(rotate), "it warns once a minute")
	assert.Equal(t, 4, k.copying(), "what has been added since allows one more")
	k.rebalance(rotate)
	assert.Equal(t, 4, k.copying())
	reason, deferred := k.m.LastRebalance("t", 11)
	assert.Equal(t, "restless", reason)
	assert.Regexp(t, `^the copy budget is used up: its move to . waits for at least 19m5.s$`, deferred)

	k.ask(Pause{On: true})
	k.settle()
	k.ask(DrainNode{Node: "a", On: true})
	k.settle()
	for _, s := range k.shards() {
		assert.NotEqual(t, sharding.NodeID("a"), s.Owner.Node, "a drain is exempt")
	}
}

func TestPromotionsAreFree(t *testing.T) {
	k := newBudgeted(t, 2)
	k.m.schedulers.CopyBudget = 1
	assert.Empty(t, k.rebalance(rotate))
	assert.Greater(t, k.copying(), 1)
}

func TestCopyBudgetCoversAStrategysStandbys(t *testing.T) {
	k := newBudgeted(t, 1)
	others := func(s *pluginapi.Snapshot) (plan pluginapi.Plan) {
		for i, from := range s.Standby[:6] {
			move := pluginapi.StandbyMove{Shard: uint32(i), From: int(from), To: int(3 - from - s.Owners[i])}
			plan.Standbys = append(plan.Standbys, move)
		}
		return plan
	}
	assert.Len(t, k.rebalance(others), 1)
	assert.Equal(t, 3, k.copying())
	k.rebalance(func(s *pluginapi.Snapshot) (plan pluginapi.Plan) {
		for i := uint32(6); i < 9; i++ {
			plan.Moves = append(plan.Moves, pluginapi.Move{Shard: i, Target: int(3 - s.Standby[i] - s.Owners[i])})
		}
		return plan
	})
	assert.Equal(t, 4, k.copying(), "they have been charged, and the budget has since refilled for one")
}

// paced lets the window, and not moves_per_pass, limit the moves.
func (k budgeted) paced() budgeted {
	_, spec := k.m.state.Type("t").Strategy()
	spec.MovesPass = 0
	return k
}

// failCopies has the owners give up their copies to a node, and returns how many there were.
func (k budgeted) failCopies(to sharding.NodeID) (n int) {
	for _, s := range k.shards() {
		if s.Copies.Joiner() == diskOf(to) {
			giveUp := request(s, s.Copies.Set...)
			giveUp.Message.(*protocol.ChangeSets).Changes[0].Failed = diskOf(to)
			k.do(giveUp)
			n++
		}
	}
	return n
}

// moving plans the moves of all shards at rest between pairs of nodes, which are given as indices.
func moving(pairs ...[2]int) func(*pluginapi.Snapshot) pluginapi.Plan {
	return func(s *pluginapi.Snapshot) (plan pluginapi.Plan) {
		at := s.Placement()
		for _, pair := range pairs {
			for i, owner := range s.Owners {
				if int(owner) == pair[0] && at.Movable(uint32(i)) {
					plan.Moves = append(plan.Moves, pluginapi.Move{Shard: uint32(i), Target: pair[1]})
				}
			}
		}
		return plan
	}
}

func TestQueuedMovesAvoidATargetThatHasFailed(t *testing.T) {
	k := newBudgeted(t, 0).paced()
	k.m.schedulers.CopyBudget = 0
	k.rebalance(moving([2]int{0, 2}, [2]int{1, 2}))
	require.Equal(t, scheduler.MinWindow, k.failCopies("c"))
	k.commit(k.step(Ticked{Wall: 1}))
	assert.Zero(t, k.copying())
}

func TestSkippedMovesLeaveTheBudgetToOthers(t *testing.T) {
	k := newBudgeted(t, 0)
	k.m.runs["t"].scheduler.StoreForgotten(diskOf("c"))
	k.rebalance(moving([2]int{0, 2}, [2]int{1, 0}))
	assert.Equal(t, 3, k.copying(), "the moves from b to a")
}

func TestAFailedCopyCostsWhatItCanHaveSent(t *testing.T) {
	for took, want := range map[time.Duration]int{time.Second: 3, time.Minute: 1} {
		k := newBudgeted(t, 0)
		k.m.schedulers.CopyRate = 100 << 20
		k.rebalance(moving([2]int{0, 2}))
		k.at = k.at.Add(took)
		require.Equal(t, 3, k.failCopies("c"))
		k.rebalance(moving([2]int{1, 0}))
		assert.Equal(t, want, k.copying(), "after %s", took)
	}
}

// each plans a move for every shard that is at rest.
func each(target func(s *pluginapi.Snapshot, i int) uint32) func(*pluginapi.Snapshot) pluginapi.Plan {
	return func(s *pluginapi.Snapshot) (plan pluginapi.Plan) {
		at := s.Placement()
		for i := range s.Owners {
			if at.Movable(uint32(i)) {
				plan.Moves = append(plan.Moves, pluginapi.Move{Shard: uint32(i), Target: int(target(s, i))})
			}
		}
		return plan
	}
}

func toStandby(s *pluginapi.Snapshot, i int) uint32   { return s.Standby[i] }
func toThirdNode(s *pluginapi.Snapshot, i int) uint32 { return 3 - s.Owners[i] - s.Standby[i] }

// A node that becomes overloaded must not wait for the copies of an earlier plan, which may take hours.
func TestLongCopiesDoNotHoldUpPromotions(t *testing.T) {
	k := newBudgeted(t, 1).paced()
	k.m.schedulers.CopyBudget = 0
	copies := each(toThirdNode)
	k.rebalance(copies)
	require.Equal(t, scheduler.MinWindow, k.copying())

	k.at = k.at.Add(10 * time.Second)
	k.rebalance(copies)
	require.Equal(t, scheduler.MinWindow, k.copying(), "further copies wait")

	k.at = k.at.Add(10 * time.Second)
	k.rebalance(each(toStandby))
	assert.Equal(t, 2*scheduler.MinWindow, k.copying())
}

func TestNewLeaderCopiesNothingBeforeItKnowsASize(t *testing.T) {
	k := newBudgeted(t, 0)
	k.lead(2)
	for _, node := range []string{"a", "b", "c"} {
		k.add(node)
	}
	assert.Empty(t, k.rebalance(rotate), "the budget is not used up")
	require.Zero(t, k.copying())
	k.report()
	k.rebalance(rotate)
	assert.Equal(t, 3, k.copying())
}

// Small shards let the window grow, so large ones behind them can begin by the hundred.
func TestManyLongCopiesDoNotHoldUpPromotions(t *testing.T) {
	const copies = 2 * scheduler.RepeatedMoves
	k := budgeted{newKeepers(t, copies+12, 1, "a", "b", "c")}
	k.passes(3)
	k.paced()
	k.rebalance(each(toThirdNode))
	k.m.runs["t"].scheduler.SetWindow(copies)
	k.commit(k.step(Ticked{Wall: 1}))
	require.Equal(t, copies, k.copying())

	k.at = k.at.Add(scheduler.StalePlan)
	k.rebalance(each(toStandby))
	assert.Equal(t, copies+scheduler.MinWindow, k.copying())
}

// Copies that end every second leave no rest, and a queue of them can last for a quarter of an hour.
func TestAStreamOfCopiesDoesNotKeepTheStrategyWaiting(t *testing.T) {
	k := budgeted{newKeepers(t, 60, 1, "a", "b", "c")}
	k.passes(3)
	k.paced()
	k.rebalance(each(toThirdNode))
	for range 2 * scheduler.StalePlan / time.Second {
		k.at = k.at.Add(time.Second)
		if len(of[AskStrategy](k.commit(k.step(Ticked{Wall: 1})))) > 0 {
			return
		}
		k.finishCopy()
	}
	t.Fatal("the strategy was not asked")
}

// finishCopy completes the first move that is being copied.
func (k budgeted) finishCopy() {
	i := slices.IndexFunc(k.shards(), func(s protocol.ShardRecord) bool { return !s.Target.IsZero() })
	require.GreaterOrEqual(k, i, 0)
	s := k.shards()[i]
	k.do(request(s, append(slices.Clone(s.Copies.Set), s.Copies.Joiner())...))
	k.do(Received{s.Owner, &protocol.HandOffComplete{Type: "t", Shard: s.Shard, Epoch: s.Epoch}})
	s = k.shards()[i]
	started := []protocol.ShardEpoch{{Shard: s.Shard, Epoch: s.Epoch}}
	k.do(Received{s.Owner, &protocol.ShardStarted{Type: "t", Shards: started}})
}

func TestPromotionsGoBeforeTheCopiesOfTheirPlan(t *testing.T) {
	k := newBudgeted(t, 1).paced()
	k.m.schedulers.CopyBudget = 0
	k.rebalance(each(func(s *pluginapi.Snapshot, i int) uint32 {
		if i == len(s.Owners)-1 {
			return toStandby(s, i)
		}
		return toThirdNode(s, i)
	}))
	shards := k.shards()
	assert.Equal(t, protocol.Moving, shards[len(shards)-1].State)
}

func TestCopyBudgetChargesAProxyByItsConnections(t *testing.T) {
	k := budgeted{&keepers{rig: newRig(t, Config{}), region: protocol.RegionInfo{
		Type: "t", NumShards: 12, Hosts: true, Place: "eager", Strategy: specOf("leastshard"), ExternalState: true,
	}}}
	k.lead(1)
	k.ask(CreateCluster{protocol.CreateCluster{
		ClusterID: inc(9), Settings: protocol.Settings{LeaseTTL: protocol.MaxLeaseTTL}, Version: protocol.Version,
	}})
	k.add("a")
	k.add("b")
	k.settle()
	k.passes(3)
	k.m.schedulers.CopyBudget, k.moves = 25, 0
	deferred := func() (n int) {
		for shard := range sharding.ShardID(12) {
			_, why := k.m.LastRebalance("t", shard)
			n += min(len(why), 1)
		}
		return n
	}
	k.rebalance(rotate)
	assert.Zero(t, deferred(), "a few shards without connections cost little")
	k.settle()

	metric := protocol.Metric{Type: "t", Name: pluginapi.MetricConnections}
	for shard := range sharding.ShardID(12) {
		metric.Shards = append(metric.Shards, protocol.ShardValue{Shard: shard, Value: 1000})
	}
	for _, node := range []string{"a", "b"} {
		load := &protocol.NodeLoad{Entities: new(uint64), Metrics: []protocol.Metric{metric}}
		k.do(Received{who(node), &protocol.Renew{Load: load}})
	}
	k.rebalance(rotate)
	assert.Equal(t, 9, deferred())
	k.settle()

	k.add("c")
	k.at = k.at.Add(time.Minute)
	k.rebalance(rotate)
	assert.Equal(t, 9, deferred(), "a join refills the budget")

	k.ask(Pause{On: true})
	k.settle()
	k.ask(DrainNode{Node: "a", On: true})
	k.settle()
	for _, s := range k.shards() {
		assert.NotEqual(t, sharding.NodeID("a"), s.Owner.Node, "a drain is exempt")
	}
}
