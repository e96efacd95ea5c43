package metadata

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// lossRig has the type poller with the workers w0 to w19.
type lossRig struct {
	*State
	t *testing.T
}

func newLossRig(t *testing.T, version uint8) lossRig {
	r := lossRig{NewState(Mutations{}), t}
	r.apply(protocol.Entry{Kind: protocol.KindCreateCluster, CreateCluster: &protocol.CreateCluster{
		ClusterID: inc(7), Settings: protocol.Settings{LeaseTTL: 5000}, Version: version,
	}})
	settings := &protocol.WorkerSettings{Lease: 10_000, Timeout: 30_000, MaxShards: 100}
	r.apply(protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
		Member: sharding.Member{Node: "a", Incarnation: inc(1)}, Info: protocol.NodeInfo{MaxWire: protocol.Version},
		Regions: []protocol.RegionInfo{{Type: "poller", NumShards: 4, Workers: settings}},
	}})
	r.join(processes(0, 20, 1))
	return r
}

// processes returns one of each of the workers from one number to before another.
func processes(from, to, generation int) (all []sharding.Member) {
	for k := from; k < to; k++ {
		id := sharding.Incarnation{9, byte(k), byte(generation)}
		all = append(all, sharding.Member{Node: sharding.NodeID(fmt.Sprint("w", k)), Incarnation: id})
	}
	return all
}

func (r lossRig) apply(e protocol.Entry) {
	e.Term = 1
	require.Empty(r.t, r.Apply(r.Index()+1, 1, &e).Detail)
}

func (r lossRig) change(now int64, c protocol.WorkerChanges) *WorkerLosses {
	c.Type = "poller"
	body := &protocol.UpdateWorkers{Types: []protocol.WorkerChanges{c}}
	r.apply(protocol.Entry{Now: now, Kind: protocol.KindUpdateWorkers, UpdateWorkers: body})
	return r.Type("poller").Losses(r.Now())
}

func (r lossRig) join(workers []sharding.Member) *WorkerLosses {
	var c protocol.WorkerChanges
	for _, w := range workers {
		c.Joined = append(c.Joined, protocol.JoinedWorker{Member: w})
	}
	return r.change(r.Now(), c)
}

func TestLostWorkersAreMissingUntilTheTypeHasAsManyAgain(t *testing.T) {
	r := newLossRig(t, protocol.Version)
	assert.Nil(t, r.change(0, protocol.WorkerChanges{Gone: processes(19, 20, 1)}))
	r.change(1000, protocol.WorkerChanges{Expired: processes(0, 10, 1)})
	l := r.change(2000, protocol.WorkerChanges{Expired: processes(10, 12, 1)})
	assert.Equal(t, []uint32{12, 12}, []uint32{l.Count, l.Missing})
	assert.Len(t, l.Latest, maxListedLosses)

	r.change(2000, protocol.WorkerChanges{Gone: processes(12, 14, 1)})
	assert.EqualValues(t, 12, r.join(processes(12, 14, 2)).Missing, "others have only restarted")
	assert.EqualValues(t, 1, r.join(processes(0, 11, 2)).Missing)
	assert.Zero(t, r.join(processes(30, 31, 1)).Missing)
	r.change(2000, protocol.WorkerChanges{Gone: processes(0, 5, 2)})
	assert.Zero(t, r.join(processes(31, 32, 1)).Missing, "a later scale-in is no loss")
}

func TestAWorkerThatRestartsWithinItsLeaseIsLostButNotMissing(t *testing.T) {
	r := newLossRig(t, protocol.Version)
	r.join(processes(0, 1, 2))
	l := r.change(0, protocol.WorkerChanges{Expired: processes(0, 1, 1)})
	assert.Equal(t, []uint32{1, 0}, []uint32{l.Count, l.Missing})
}

func TestLossesLastForAnHourAndSurviveASnapshot(t *testing.T) {
	r := newLossRig(t, protocol.Version)
	l := r.change(1000, protocol.WorkerChanges{Expired: processes(0, 2, 1)})
	restored := NewState(Mutations{})
	require.NoError(t, restored.Restore(snapshotOf(t, r.State)))
	assert.Equal(t, l, restored.Type("poller").Losses(3_601_000))
	assert.Nil(t, restored.Type("poller").Losses(3_601_001))
	l = r.change(3_601_001, protocol.WorkerChanges{Expired: processes(2, 3, 1)})
	assert.Equal(t, []uint32{1, 1}, []uint32{l.Count, l.Missing})
}

func TestAnEarlierClusterVersionRecordsNoLosses(t *testing.T) {
	r := newLossRig(t, protocol.VersionOfSafeDefaults-1)
	assert.Nil(t, r.change(0, protocol.WorkerChanges{Expired: processes(0, 1, 1)}))
}
