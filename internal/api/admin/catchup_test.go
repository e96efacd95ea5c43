package admin

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

func TestCatchUpGateLatches(t *testing.T) {
	hasMap, recovering, atMinimum := false, 0, make([]replication.Place, 1)
	g := &catchUpGate{
		hasMap: func() bool { return hasMap }, recovering: func() int { return recovering },
		atMinimum: func() []replication.Place { return atMinimum },
	}
	assert.Equal(t, "this node has no shard map yet", g.waitsFor())
	hasMap, recovering = true, 2
	assert.Equal(t, "2 replicas on this node are still catching up", g.waitsFor())
	recovering = 0
	assert.Equal(t, "1 shard is at min_replicas until another replica is in sync", g.waitsFor())
	atMinimum = nil
	assert.Empty(t, g.waitsFor())
	recovering = 1
	assert.Empty(t, g.waitsFor())
}

// Each case progresses for five minutes in its own way, and then stalls.
func TestCatchUpGateOpensWithoutProgress(t *testing.T) {
	const steps = 300
	copying := func(from, to sharding.NodeID, step int) spec.MigrationView {
		return spec.MigrationView{From: from, To: to, Phase: spec.PhaseCopying, Bytes: uint64(step)}
	}
	queued := spec.MigrationView{Shard: 1, From: "a", To: "c", Phase: spec.PhaseWaiting}
	type list = []spec.MigrationView
	for name, tc := range map[string]struct {
		at    func(step int) (recovering int, migrations list)
		waits bool
	}{
		"fewer replicas": {func(i int) (int, list) { return 1 + steps - i, nil }, true},
		"a snapshot":     {func(i int) (int, list) { return 1, list{copying("a", "c", i)} }, true},
		"a shrinking backlog": {func(i int) (int, list) {
			return 1, list{{From: "a", To: "c", Phase: spec.PhaseCatchingUp, Total: uint64(steps - i)}}
		}, true},
		"queued behind another": {func(i int) (int, list) { return 1, list{copying("a", "d", i), queued} }, true},
		"an unrelated snapshot": {func(i int) (int, list) { return 1, list{copying("b", "d", i), queued} }, false},
		"a shard at its minimum": {func(i int) (int, list) {
			return 0, list{{Shard: 7, From: "a", To: "d", Phase: spec.PhaseCopying, Bytes: uint64(i)}}
		}, true},
		"a snapshot that restarts": {func(i int) (int, list) { return 1, list{copying("a", "c", i%20)} }, false},
		"a flapping replica":       {func(i int) (int, list) { return 1 + i%2, nil }, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var step atomic.Int64
				var log strings.Builder
				g := &catchUpGate{
					self: "c", log: slog.New(slog.NewTextHandler(&log, nil)), hasMap: func() bool { return true },
					recovering: func() int { n, _ := tc.at(int(step.Load())); return n },
					atMinimum:  func() []replication.Place { return []replication.Place{{Shard: 7}} },
					migrations: func(context.Context) (v spec.MigrationsView, _ error) {
						_, v.Migrations = tc.at(int(step.Load()))
						return v, nil
					},
				}
				go g.run(t.Context())
				<-time.After(time.Millisecond) // so that no step coincides with a poll
				for range steps {
					time.Sleep(time.Second)
					step.Add(1)
				}
				time.Sleep(catchUpStallTimeout - 2*time.Second)
				assert.Equal(t, tc.waits, g.waitsFor() != "")
				time.Sleep(4 * time.Second)
				synctest.Wait()
				assert.Empty(t, g.waitsFor())
				assert.Contains(t, log.String(), "they make no progress")
			})
		})
	}
}

func TestOnlyIOFaultsMakeANodeUnready(t *testing.T) {
	assert.True(t, isIOFault("its disk fails", reason.None))
	assert.False(t, isIOFault("the disk of data_dir is full: free 129 MiB at least", reason.DiskFull))
	assert.False(t, isIOFault("", reason.None))
}
