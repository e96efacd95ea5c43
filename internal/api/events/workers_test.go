package events

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func withWorkerType(t *testing.T) *follower {
	f := newFollower(t)
	f.apply(protocol.Entry{Kind: protocol.KindCreateCluster, CreateCluster: &protocol.CreateCluster{
		ClusterID: sharding.Incarnation{7}, Settings: protocol.Settings{LeaseTTL: 5000}, Version: protocol.Version,
	}})
	settings := &protocol.WorkerSettings{Lease: 10_000, Timeout: 30_000, MaxShards: 100}
	f.apply(protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
		Member: member("a"), Info: protocol.NodeInfo{MaxWire: protocol.Version},
		Regions: []protocol.RegionInfo{{Type: "poller", NumShards: 1000, Workers: settings}},
	}})
	return f
}

func worker(k int) sharding.Member {
	id := sharding.Incarnation{1, byte(k), byte(k >> 8), byte(k >> 16)}
	return sharding.Member{Node: sharding.NodeID(fmt.Sprint("w", k)), Incarnation: id}
}

func (f *follower) updateWorkers(now int64, c protocol.WorkerChanges) {
	c.Type = "poller"
	body := &protocol.UpdateWorkers{Types: []protocol.WorkerChanges{c}}
	f.apply(protocol.Entry{Now: now, Kind: protocol.KindUpdateWorkers, UpdateWorkers: body})
}

func TestADeployOfWorkersIsAFewEvents(t *testing.T) {
	f := withWorkerType(t)
	f.updateWorkers(0, protocol.WorkerChanges{})
	f.news()
	for k := range 1000 {
		now := int64(50 * k)
		f.updateWorkers(now, protocol.WorkerChanges{Joined: []protocol.JoinedWorker{{Member: worker(k)}}})
		f.apply(protocol.Entry{Now: now, Kind: protocol.KindAssignHomes, AssignHomes: &protocol.AssignHomes{
			Type: "poller", Decision: protocol.Decision{Cause: protocol.CauseOperator},
			Homes: []protocol.Home{{Shard: sharding.ShardID(k), Owner: worker(k)}},
		}})
		f.updateWorkers(now, protocol.WorkerChanges{Gone: []sharding.Member{worker(k)}})
	}
	f.updateWorkers(60_000, protocol.WorkerChanges{})
	assert.Equal(t, []string{
		"1000 workers of poller joined, among them worker w0.",
		"1000 shards of poller got a worker, among them shard 0.",
		"1000 workers of poller left, among them worker w0.",
	}, f.news())
	assert.Empty(t, f.types, "no name is remembered")

	idle := &protocol.Entry{Kind: protocol.KindUpdateWorkers, Term: 1, UpdateWorkers: &protocol.UpdateWorkers{}}
	assert.Zero(t, testing.AllocsPerRun(10, func() { f.tellEntry(idle, coordinator.Result{}) }))
}

func TestACrashLoopDisplacesOnlySummaries(t *testing.T) {
	f := withWorkerType(t)
	for k := range 4000 {
		now := int64(60_000 * k)
		f.updateWorkers(now, protocol.WorkerChanges{Joined: []protocol.JoinedWorker{{Member: worker(k)}}})
		f.updateWorkers(now, protocol.WorkerChanges{Expired: []sharding.Member{worker(k)}})
	}
	require.Equal(t, ClusterFounded, f.history.After(ID{}).Events[0].Kind)
	news := f.news()
	assert.Equal(t, "1 worker of poller did not renew the lease: w3998.", news[len(news)-1])
	assert.LessOrEqual(t, f.history.summarised, summaryBytes)
}

// grant gives shards of poller to a worker.
func (f *follower) grant(now int64, d protocol.Decision, to sharding.Member, shards ...sharding.ShardID) {
	homes := &protocol.AssignHomes{Type: "poller", Decision: d}
	for _, shard := range shards {
		epoch := f.State().Type("poller").Epoch(uint32(shard))
		homes.Homes = append(homes.Homes, protocol.Home{Shard: shard, Epoch: epoch, Owner: to})
	}
	f.apply(protocol.Entry{Now: now, Kind: protocol.KindAssignHomes, AssignHomes: homes})
}

// summariesAt ends the open summaries, and returns those of one kind.
func (f *follower) summariesAt(now int64, kind Kind) []*Event {
	f.updateWorkers(now, protocol.WorkerChanges{})
	return slices.DeleteFunc(f.history.After(f.read).Events, func(e *Event) bool { return e.Kind != kind })
}

func withThreeWorkers(t *testing.T) *follower {
	f := withWorkerType(t)
	joined := []protocol.JoinedWorker{{Member: worker(0)}, {Member: worker(1)}, {Member: worker(2)}}
	f.updateWorkers(0, protocol.WorkerChanges{Joined: joined})
	return f
}

var reallocation = protocol.Decision{Cause: protocol.CauseMembership}

func TestASummarySaysWhenAndWhereTheShardsOfALostWorkerWent(t *testing.T) {
	f := withThreeWorkers(t)
	f.grant(0, protocol.Decision{Cause: protocol.CauseEager}, worker(0), 0, 1, 2)
	f.updateWorkers(60_000, protocol.WorkerChanges{})
	f.news()
	f.updateWorkers(61_000, protocol.WorkerChanges{Expired: []sharding.Member{worker(0)}})
	f.grant(62_000, reallocation, worker(1), 0, 1)
	f.grant(63_000, reallocation, worker(2), 2)

	told := f.summariesAt(70_000, ShardsHomed)
	require.Len(t, told, 1, "it comes as soon as the loss")
	assert.Equal(t, []Flow{{"w0", "w1", 2}, {"w0", "w2", 1}}, told[0].Flows)
	assert.Equal(t, "3 shards of poller were reallocated from w0 to w1 and w2.", told[0].Text)
	assert.EqualValues(t, 62_000, told[0].Time.UnixMilli())
	assert.EqualValues(t, 61_000, f.summariesAt(70_000, WorkersLost)[0].Time.UnixMilli())
}

func TestASummarySaysThatATargetGotTheShardOfALostWorker(t *testing.T) {
	f := withThreeWorkers(t)
	target := protocol.JoinedWorker{Member: worker(3), Info: protocol.NodeInfo{Prepares: true}}
	f.updateWorkers(0, protocol.WorkerChanges{Joined: []protocol.JoinedWorker{target}})
	f.grant(0, protocol.Decision{Cause: protocol.CauseEager}, worker(0), 0)
	move := protocol.Move{From: worker(0), Epoch: f.State().Type("poller").Epoch(0), Target: worker(3)}
	f.apply(protocol.Entry{Kind: protocol.KindPlanMoves, PlanMoves: &protocol.PlanMoves{
		Type: "poller", Decision: protocol.Decision{Cause: protocol.CauseOperator}, Moves: []protocol.Move{move},
	}})
	f.updateWorkers(1000, protocol.WorkerChanges{Expired: []sharding.Member{worker(0)}})
	told := f.summariesAt(10_000, ShardsHomed)
	require.Len(t, told, 1)
	assert.Equal(t, []Flow{{"w0", "w3", 1}}, told[0].Flows)
}

func TestASummaryCountsEachShardAndWorkerOnce(t *testing.T) {
	f := withThreeWorkers(t)
	for k := range 4 {
		f.grant(0, reallocation, worker(k%2), 3)
		failed := protocol.ShardEpoch{Shard: 3, Epoch: f.State().Type("poller").Epoch(3)}
		again := sharding.Member{Node: "w9", Incarnation: worker(10 + k).Incarnation}
		f.updateWorkers(0, protocol.WorkerChanges{
			Failed: []protocol.ShardEpoch{failed}, Joined: []protocol.JoinedWorker{{Member: again}},
			Expired: []sharding.Member{again},
		})
	}
	for _, kind := range []Kind{ShardsFailed, ShardsHomed, WorkersLost} {
		told := f.summariesAt(60_000, kind)
		require.Len(t, told, 1, kind)
		assert.Equal(t, 1, told[0].Count, kind)
		assert.Contains(t, told[0].Why, "4 times", kind)
	}
}

func TestEachStrategyHasItsOwnSummary(t *testing.T) {
	f := withThreeWorkers(t)
	for k, source := range []string{"first.wasm", "second.wasm"} {
		spec := protocol.StrategySpec{Digest: [32]byte{byte(k + 1)}, Source: source, MaxFailures: 1}
		f.apply(protocol.Entry{Kind: protocol.KindSetStrategy, SetStrategy: &protocol.SetStrategy{
			Type: "poller", Spec: spec, Cause: protocol.CauseSwap, Expect: uint64(k),
		}})
		d := protocol.Decision{Digest: spec.Digest, Seq: uint64(k + 1), Cause: protocol.CauseEager, Verdict: "ok"}
		f.grant(0, d, worker(k), sharding.ShardID(k))
	}
	var strategies []string
	for _, e := range f.summariesAt(60_000, ShardsHomed) {
		strategies = append(strategies, e.Decision.Strategy)
	}
	assert.Equal(t, []string{"first.wasm", "second.wasm"}, strategies)
}

func TestASummarySaysThatShardsStartedAgainInPlace(t *testing.T) {
	f := withThreeWorkers(t)
	f.grant(0, protocol.Decision{Cause: protocol.CauseEager}, worker(0), 0)
	failed := protocol.ShardEpoch{Epoch: f.State().Type("poller").Epoch(0)}
	f.updateWorkers(0, protocol.WorkerChanges{Failed: []protocol.ShardEpoch{failed}})
	f.grant(0, reallocation, worker(0), 0)
	told := f.summariesAt(10_000, ShardsHomed)
	require.Len(t, told, 1)
	assert.Equal(t, "1 shard of poller started again on w0.", told[0].Text)
	assert.NotContains(t, told[0].Why, "no longer available")
}

func TestATimeoutNamesTheLimitsOfItsWorker(t *testing.T) {
	for _, prepares := range []bool{false, true} {
		f := withWorkerType(t)
		joined := protocol.JoinedWorker{Member: worker(0), Info: protocol.NodeInfo{Prepares: prepares}}
		f.updateWorkers(0, protocol.WorkerChanges{Joined: []protocol.JoinedWorker{joined}})
		f.apply(protocol.Entry{Kind: protocol.KindAssignHomes, AssignHomes: &protocol.AssignHomes{
			Type: "poller", Decision: protocol.Decision{Cause: protocol.CauseOperator},
			Homes: []protocol.Home{{Owner: worker(0)}},
		}})
		f.updateWorkers(60_000, protocol.WorkerChanges{TimedOut: []protocol.ShardEpoch{{Epoch: 1}}})
		f.updateWorkers(70_000, protocol.WorkerChanges{})
		all := f.history.After(ID{}).Events
		last := all[len(all)-1]
		require.Equal(t, ShardsFenced, last.Kind)
		assert.Contains(t, last.Why, "worker.timeout")
		assert.Equal(t, prepares, strings.Contains(last.Why, "worker.prepare_timeout"))
	}
}
