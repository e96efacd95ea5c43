package events

import (
	"fmt"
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
