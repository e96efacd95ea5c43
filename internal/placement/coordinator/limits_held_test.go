package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func declaring(name, data string, cost float64) protocol.NamedShard {
	load := protocol.DeclaredLoad{{Metric: "cost", Value: protocol.FigureOf(cost)}}
	return protocol.NamedShard{Name: name, Data: []byte(data), Load: load}
}

// newHungRig has one worker, which still holds the deleted name "old" with a cost of 40.
func newHungRig(t *testing.T) (*sizedRig, *testWorker) {
	r := newSizedRig(t, 1, nil)
	w := r.workers[0]
	w.load = nil
	r.put(declaring("old", "1", 40))
	r.run(2 * time.Minute)
	require.Equal(t, 1, w.shards())
	w.hangs = true
	require.Empty(t, r.edit(protocol.EditNames{Delete: []string{"old"}}).Err)
	r.run(time.Minute)
	require.Zero(t, r.record(0).Owner, "the stop has timed out")
	return r, w
}

func TestAShardThatHasNotEndedKeepsItsRoom(t *testing.T) {
	for name, elects := range map[string]bool{"with one leader": false, "with a new leader": true} {
		r, w := newHungRig(t)
		if elects {
			r.failOver()
		}
		r.put(declaring("a", "1", 25), declaring("b", "1", 25))
		for end := r.at.Add(20 * time.Second); r.at < end; r.tick() {
			require.Less(t, len(w.reply.Run), 2, name)
		}
		w.hangs = false
		r.run(workerLease)
		assert.Equal(t, 2, w.shards(), name)
	}
}

func TestShardsStartBesideOneThatHasNotEndedIfTheyFit(t *testing.T) {
	r, w := newHungRig(t)
	r.put(declaring("a", "1", 7.5), declaring("b", "1", 7.5))
	r.run(time.Second)
	assert.Len(t, w.reply.Run, 2)
}

func TestAShardThatIsWithheldGoesToAnotherWorker(t *testing.T) {
	r, _ := newHungRig(t)
	r.put(declaring("a", "1", 25), declaring("b", "1", 25))
	r.run(time.Second)
	r.add("")
	r.until(func() bool { return r.running() == 2 })
}

func TestNewDataWithALargerLoadDoesNotStartOnAFullWorker(t *testing.T) {
	r := newSizedRig(t, 1, nil)
	w := r.workers[0]
	w.load = nil
	r.put(declaring("a", "1", 25), declaring("b", "1", 25))
	r.run(2 * time.Minute)
	r.put(declaring("b", "2", 32))
	for end := r.at.Add(time.Minute); r.at < end; r.tick() {
		running := r.byName()
		_, runsA := running["a"]
		require.False(t, runsA && string(running["b"].Data) == "2")
	}
}

func TestAnAbortedPreparationKeepsItsRoom(t *testing.T) {
	r := newSizedRig(t, 0, nil)
	r.add("owner")
	r.put(declaring("a", "1", 40))
	r.run(2 * time.Minute)
	target := r.addPreparing()
	r.run(2 * workerLease)
	require.Empty(t, r.ask(MoveShard{Type: "t", Name: "a", To: sharding.NodeID(target.call.Name)}).Err)
	r.run(time.Second)
	require.Len(t, target.call.Preparing, 1)

	call := target.call
	call.Busy, call.Preparing, target.silent = call.Preparing, nil, true
	onlyOwner := declaring("a", "1", 40)
	onlyOwner.Require = "name=owner"
	r.put(onlyOwner, declaring("b", "1", 40))
	r.until(func() bool { return r.record(1).Owner == call.Member("t") })
	assert.Empty(t, r.call("t", call).Replies[0].Run)
	call.Busy = nil
	assert.Len(t, r.call("t", call).Replies[0].Run, 1)
}

// The target grows a little over its limit while it prepares.
func TestAPreparedShardStartsWhateverItsWorkerHolds(t *testing.T) {
	r := newSizedRig(t, 1, nil)
	r.list("a", 1, 25, 25)
	r.run(time.Minute)
	target := r.addPreparing()
	target.load, target.loadTime = r.sizeOf, 100*time.Second
	r.run(2 * workerLease)
	resident := declaring("b", "1", 29.9)
	resident.Require, r.sizes["b"] = "name="+target.call.Name, 29.9
	r.put(resident)
	r.run(time.Minute)
	require.Empty(t, r.ask(PinShard{Type: "t", Name: "a0", Node: sharding.NodeID(target.call.Name)}).Err)
	r.run(time.Second)
	r.sizes["b"] = 30.5
	assert.Less(t, r.until(func() bool { return target.shards() == 2 }), 2*time.Minute)
}

func TestAWorkerThatPreparesDelaysAWithheldShardNoLongerThanAnother(t *testing.T) {
	r := newSizedRig(t, 0, nil)
	w := r.addPreparing()
	r.put(declaring("old", "1", 40))
	r.run(2 * time.Minute)
	w.hangs = true
	require.Empty(t, r.edit(protocol.EditNames{Delete: []string{"old"}}).Err)
	r.run(time.Minute)
	require.Empty(t, r.ask(Pause{On: true}).Err)
	r.put(declaring("a", "1", 25), declaring("b", "1", 25)) // a takes the number of old, and b is withheld
	r.run(time.Second)
	other := r.addPreparing()
	assert.Less(t, r.until(func() bool { return other.shards() == 1 }), time.Minute)
	_, reason := r.m.ShardFailure("t", 1)
	assert.Contains(t, reason, "room")
}

func TestANumberDoesNotKeepTheSizeOfItsLastName(t *testing.T) {
	r, w := newHungRig(t)
	w.hangs = false
	r.run(time.Minute)
	r.put(declaring("a", "1", 1))
	r.run(time.Minute)
	w.hangs = true
	r.put(declaring("a", "2", 1))
	r.run(time.Second)
	r.put(declaring("b", "1", 20))
	r.run(time.Second)
	assert.Len(t, w.reply.Run, 1)
}

func TestANewLeaderWaitsForNoStopOfAKnownSize(t *testing.T) {
	r := newSizedRig(t, 1, nil)
	r.list("old", 1, 1, 1)
	r.run(time.Minute)
	r.failOver()
	r.run(2 * time.Second)
	r.workers[0].hangs = true
	require.Empty(t, r.edit(protocol.EditNames{Pause: []string{"old0"}}).Err)
	r.run(time.Second)
	r.list("new", 1, 1, 1)
	assert.Less(t, r.until(func() bool { return len(r.workers[0].reply.Run) > 0 }), 5*time.Second)
}

// No limit is in force yet, so the log has no figures.
func TestThePreviousLeadersLoadsBringNoFigureOfOldData(t *testing.T) {
	r := newNamedRig(t, nil)
	r.add("").load = func(uint32) float64 { return 7 }
	r.put(protocol.NamedShard{Name: "a", Data: []byte("1")})
	r.run(time.Minute)
	require.Empty(t, r.edit(protocol.EditNames{Pause: []string{"a"}}).Err)
	r.run(workerLease)
	backup := &protocol.LoadBackup{Metrics: r.m.loads.MetricsOf(r.m.state.Type("t"), 0)}
	require.NotEmpty(t, backup.Metrics[0].Shards)
	r.put(protocol.NamedShard{Name: "a", Data: []byte("2")})
	r.failOver()
	r.m.loads.Restore(r.at, backup)
	assert.Equal(t, protocol.NoFigure, r.m.loads.Figure(r.m.state.Type("t"), "cost", 0))
}
