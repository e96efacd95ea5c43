package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// These tests have a case for each rule of docs/workers/protocol.md that the leader keeps.

// Rule 2.
func TestWorkerIsAnsweredAfterALaterEntry(t *testing.T) {
	r := newWorkerRig(t, 1, nil)
	w := r.establish(1)[0]
	first := r.step(WorkersCalled{ID: 1, Type: "t", Calls: []workerapi.Call{w.call}})
	second := r.step(WorkersCalled{ID: 2, Type: "t", Calls: []workerapi.Call{w.call}})
	assert.Empty(t, of[WorkersAnswered](append(first, second...)))

	r.index++
	cmds := r.step(Committed{Index: r.index, Term: r.term, Entry: of[Propose](first)[0].Entry})
	answers := of[WorkersAnswered](cmds)
	require.Len(t, answers, 1, "the entry was appended before the second call arrived")
	assert.EqualValues(t, 1, answers[0].ID)

	r.step(WorkersCalled{ID: 3, Type: "t", Calls: []workerapi.Call{w.call}})
	answers = of[WorkersAnswered](r.step(Deposed{}))
	require.Len(t, answers, 2)
	for _, a := range answers {
		assert.Equal(t, CodeNotLeader, a.Code)
		assert.Empty(t, a.Replies)
	}
}

// Raft may restore a snapshot before it reports that the leader was deposed.
func TestWaitingWorkersAreAnsweredAfterARestore(t *testing.T) {
	r := newWorkerRig(t, 1, nil)
	w := r.establish(1)[0]
	r.step(WorkersCalled{ID: 1, Type: "t", Calls: []workerapi.Call{w.call}})
	r.step(WorkersCalled{ID: 2, Type: "t", Calls: []workerapi.Call{w.call}})
	require.NoError(t, r.m.Restore(snapshotOf(t, r.m.State())))
	assert.Len(t, of[WorkersAnswered](r.step(Deposed{})), 2)
	assert.Empty(t, of[WorkersAnswered](r.step(Deposed{})))
}

// Rule 3.
func TestDeadWorkersShardsMoveAfterItsLeaseAndTheMargin(t *testing.T) {
	r := newWorkerRig(t, 4, nil)
	w := r.establish(2)[0]
	r.call("t", w.call)
	w.silent = true
	took := r.until(func() bool { return !r.registered(w) })
	assert.Greater(t, took, workerLease*11/10)
	took += r.until(func() bool { return r.running() == 4 })
	assert.Less(t, took, 12*time.Second)
}

// Rule 3: a renewal does not cover a fenced shard, but the lease before it does.
func TestHungStopIsFencedAndThenReleased(t *testing.T) {
	r := newWorkerRig(t, 1, nil)
	w := r.establish(1)[0]
	other := r.establish(1)[0]
	w.hangs = true
	require.Empty(t, r.ask(MoveShard{Type: "t", To: sharding.NodeID(other.call.Name)}).Err)
	assert.InDelta(t, 30, r.until(func() bool { return r.record(0).State == protocol.Fenced }).Seconds(), 1)
	took := r.until(func() bool { return r.record(0).State != protocol.Fenced })
	assert.Greater(t, took, workerLease)
	assert.Less(t, took, 2*workerLease)
	assert.True(t, r.registered(w))
}

// Rule 4.
func TestNewLeaderAssumesTheRegisteredLease(t *testing.T) {
	r := newWorkerRig(t, 2, nil)
	w := r.establish(2)[0]
	r.settings.Lease = 1000
	r.file(r.workerType("t", 2))
	w.silent = true
	r.run(workerLease / 2)
	r.failOver()
	assert.Greater(t, r.until(func() bool { return !r.registered(w) }), workerLease*11/10)
	assert.EqualValues(t, 10_000, r.workers[1].reply.LeaseMS)
	assert.EqualValues(t, 1000, r.call("t", r.add("").call).Replies[0].LeaseMS)
}

// Rule 5.
func TestAbsenceAcknowledgesOnlyAStopThatWasSeen(t *testing.T) {
	r := newWorkerRig(t, 1, nil)
	w := r.establish(1)[0]
	other := r.establish(1)[0]
	held, absent := r.record(0), w.call
	absent.Running = nil
	r.call("t", absent)
	assert.Equal(t, held, r.record(0), "the worker may be about to start it")

	r.ask(MoveShard{Type: "t", To: sharding.NodeID(other.call.Name)})
	reply := r.call("t", absent).Replies[0]
	assert.Equal(t, protocol.Moving, r.record(0).State, "the call may be a late one")
	absent.Seen = reply.Revision + 1000
	r.call("t", absent)
	assert.Equal(t, protocol.Moving, r.record(0).State, "no reply of this cluster had that revision")

	absent.Seen, absent.Busy = reply.Revision, reply.Stop
	r.call("t", absent)
	assert.Equal(t, protocol.Moving, r.record(0).State)
	stranger := other.call
	stranger.Seen, stranger.Failed = reply.Revision, reply.Stop
	r.call("t", stranger)
	assert.Equal(t, protocol.Moving, r.record(0).State, "only the owner's word counts")

	absent.Busy = nil
	r.call("t", absent)
	assert.Equal(t, other.call.Member("t"), r.record(0).Owner)
}

// Rule 7.
func TestEpochsOfWorkersOnlyRise(t *testing.T) {
	r := newWorkerRig(t, 2, nil)
	w := r.establish(1)[0]
	older, err := r.m.Snapshot()
	require.NoError(t, err)
	w.fails = func(shard uint32) bool { return shard == 1 }
	r.run(10 * time.Second)
	lost := r.record(1).Epoch
	require.NoError(t, r.m.Restore(older))
	r.failOver()
	before := r.record(1).Epoch
	r.workers[0].call.Failed = []workerapi.Grant{{1, uint64(before)}}
	r.until(func() bool { return r.record(1).Epoch != before })
	assert.Greater(t, r.record(1).Epoch, lost, "all nodes were restored from a backup")

	r.stoppedClock = true
	r.run(time.Minute)
	w.fails = nil
	highest := r.record(1).Epoch
	require.Empty(t, r.ask(Reshard{Type: "t", Shards: 5}).Err)
	r.until(func() bool { return r.running() == 5 })
	for _, g := range w.call.Running {
		assert.Greater(t, g.Epoch(), highest, "a key may have been in any shard")
	}

	highest = r.record(4).Epoch
	r.file()
	assert.Equal(t, CodeConflict, r.ask(DropType{Type: "t"}).Code, "a worker still has a lease")
	w.leave()
	r.until(func() bool { return !r.registered(w) })
	require.Empty(t, r.ask(DropType{Type: "t"}).Err)
	assert.Equal(t, CodeUnknownType, r.call("t", r.add("").call).Code)
	r.file(r.workerType("t", 1))
	r.until(func() bool { return r.running() == 1 })
	assert.Greater(t, r.record(0).Epoch, highest)
}

func TestClockThatWasAheadLiftsNoLaterEpoch(t *testing.T) {
	const year = 365 * 24 * 3_600_000
	r := newWorkerRig(t, 1, nil)
	r.stoppedClock = true
	r.step(Ticked{Wall: creation + year})
	r.file(r.workerType("t", 1), r.workerType("other", 1))
	require.GreaterOrEqual(t, r.m.state.Now(), int64(creation+year))
	r.step(Ticked{Wall: creation})
	r.establish(1)
	assert.Less(t, int64(r.record(0).Epoch), int64(creation+year))
}

func TestWorkersThatOutliveARestoreGetNewEpochs(t *testing.T) {
	r := newWorkerRig(t, 6, nil)
	ws := r.establish(3)
	older, err := r.m.Snapshot()
	require.NoError(t, err)
	require.Empty(t, r.ask(Reshard{Type: "t", Shards: 9}).Err)
	r.until(func() bool { return r.running() == 9 })
	r.run(workerLease)
	var highest sharding.Epoch
	for shard := range 9 {
		highest = max(highest, r.record(shard).Epoch)
	}

	require.NoError(t, r.m.Restore(older))
	r.failOver()
	took := r.until(func() bool {
		for _, w := range ws {
			for _, g := range w.call.Running {
				require.True(t, w.reply.Shards != 6 || g.Epoch() > highest, "%v is from before the restore", g)
			}
		}
		return r.running() == 6 && ws[0].reply.Shards == 6
	})
	assert.Greater(t, took, workerLease, "the lost leases have expired")
	assert.Less(t, took, 2*workerLease)
}
