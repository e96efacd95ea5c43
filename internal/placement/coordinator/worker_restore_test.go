package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// outlast runs for the lease of a worker that is cut off, and checks that no other starts one of its shards.
func (r *workerRig) outlast(cutOff *testWorker, halfway func()) {
	r.Helper()
	require.NotZero(r, cutOff.shards())
	cutOff.silent = true
	for tick := range workerLease / workerTick {
		if tick == workerLease/workerTick/2 {
			halfway()
		}
		r.tick()
		for _, w := range r.workers {
			for _, g := range w.call.Running {
				held := slices.ContainsFunc(cutOff.call.Running, func(h workerapi.Grant) bool { return h[0] == g[0] })
				require.False(r, w != cutOff && held, "shard %d has two holders", g.Shard())
			}
		}
	}
	assert.Less(r, r.until(func() bool { return r.running() == 12 }), 2*workerLease)
}

// Rule 8.
func TestForgottenLeasesAreOutlasted(t *testing.T) {
	for name, forget := range map[string]func(r *workerRig, older []byte){
		"the nodes are restored from copies": func(r *workerRig, older []byte) {
			require.NoError(r, r.m.Restore(older))
			r.failOver()
		},
		"the log has outgrown what the workers have seen": func(r *workerRig, older []byte) {
			require.NoError(r, r.m.Restore(older))
			r.failOver()
			for _, w := range r.workers {
				w.call.Seen = 1
			}
		},
		"a backup is restored, and only new workers call": func(r *workerRig, older []byte) {
			require.NoError(r, r.m.Restore(older))
			r.failOver()
			for stage := protocol.RestoreFilling; stage <= protocol.RestoreDone; stage++ {
				body := protocol.Restore{Backup: inc(7), Stage: stage}
				require.Empty(r, r.ask(AdvanceRestore{Body: body}).Err)
			}
			r.workers = r.workers[:1]
			r.add("")
		},
	} {
		for _, election := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				r := newWorkerRig(t, 12, nil)
				stored := protocol.RegionInfo{
					Type: "kv", NumShards: 1, Hosts: true, Persistence: protocol.PersistEmbedded,
				}
				require.Empty(t, r.file(r.workerType("t", 12), stored))
				older, err := r.m.Snapshot()
				require.NoError(t, err)
				cutOff := r.establish(3)[0]
				forget(r, older)
				for _, w := range r.workers {
					w.nextAt = 0
				}
				r.outlast(cutOff, func() {
					if election {
						r.failOver()
					}
				})
			})
		}
	}
}

// The pause stops no running shard, and a start that it delays has not failed.
func TestARestoreOnlyDelaysStarts(t *testing.T) {
	r := newWorkerRig(t, 4, func(s *protocol.WorkerSettings) { s.Timeout = 2000 })
	ws := r.establish(2)
	require.Empty(t, r.ask(AdvanceRestore{Body: protocol.Restore{Backup: inc(7), Stage: protocol.RestoreFilling}}).Err)
	moved := sharding.ShardID(ws[0].call.Running[0].Shard())
	require.Empty(t, r.ask(MoveShard{Type: "t", Shard: moved, To: sharding.NodeID(ws[1].call.Name)}).Err)
	r.run(workerLease)
	assert.Equal(t, 3, r.running())
	assert.Less(t, r.until(func() bool { return r.running() == 4 }), 5*time.Second)
	assert.False(t, slices.ContainsFunc(r.notes, func(n Note) bool { return n.Kind == NoteShardsTimedOut }))
}

// No stored type dates this restore.
func TestNewLeaderPausesAfterARestoreOfOnlyNames(t *testing.T) {
	r := newNamedRig(t, nil, "us")
	for stage := protocol.RestoreFilling; stage <= protocol.RestoreDone; stage++ {
		require.Empty(t, r.ask(AdvanceRestore{Body: protocol.Restore{Backup: inc(7), Stage: stage}}).Err)
	}
	r.failOver()
	r.put(protocol.NamedShard{Name: "a"})
	assert.InDelta(t, 1.5*workerLease.Seconds(), r.until(func() bool { return r.running() == 1 }).Seconds(),
		workerLease.Seconds()/2)
}
