package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol/workerapi"
)

// A digest renews a lease without lists in either direction, also under a leader that has not issued it.
func TestDigestRenews(t *testing.T) {
	r := newWorkerRig(t, 8, nil)
	r.digests = true
	w := r.establish(2)[0]
	r.failOver()
	call := r.nextCall(w)
	require.NotEmpty(t, call.Digest)
	reply := r.call("t", call).Replies[0]
	assert.Equal(t, call.Digest, reply.Digest)
	assert.Equal(t, workerLease.Milliseconds(), reply.LeaseMS)
	assert.Empty(t, reply.Run)

	starts := r.starts()
	r.run(10 * workerLease)
	assert.Equal(t, 8, r.running())
	assert.Equal(t, starts, r.starts())
	assert.Zero(t, r.m.rounds.fleets["t"].InTransit())
}

// Rule 9: a call counts only if its digest is that of the shards which its worker is to run.
func TestOutdatedDigestIsRefused(t *testing.T) {
	r := newWorkerRig(t, 8, nil)
	r.digests = true
	both := r.establish(2)
	outdated := workerapi.Reply{State: workerapi.Outdated}
	call, stranger, overloaded := r.nextCall(both[0]), r.nextCall(both[0]), r.nextCall(both[1])
	stranger.ID = "an-unknown-process"
	overloaded.Load = map[string][]float64{"cost": make([]float64, 5)}
	assert.Equal(t, []workerapi.Reply{outdated, outdated}, r.call("t", stranger, overloaded).Replies)

	both[1].leave()
	r.until(func() bool { return both[0].shards() == 8 })
	assert.Equal(t, outdated, r.call("t", call).Replies[0])
}

// Rule 8: a call shows a restore even if its digest is refused, and its worker never sends the lists.
func TestRefusedDigestShowsARestore(t *testing.T) {
	r := newWorkerRig(t, 12, nil)
	r.digests = true
	older := snapshotOf(t, r.m.State())
	all := r.establish(3)
	require.NoError(t, r.m.Restore(older))
	r.failOver()
	require.Equal(t, workerapi.Outdated, r.call("t", r.nextCall(all[1])).Replies[0].State)
	r.workers = r.workers[:1]
	r.add("")
	r.outlast(all[0], func() {})
}
