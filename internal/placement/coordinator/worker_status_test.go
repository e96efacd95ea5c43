package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/fleet"
	"github.com/droverhq/drover/internal/protocol"
)

// The dashboard shows troubles, and the alert counts the figure. The owner keeps running the shard all the time.
func TestAStuckPreparationIsATroubleForAsLongAsItIsCounted(t *testing.T) {
	r, _, target := newPreparingRig(t)
	target.loadFails = true
	r.run(11 * time.Minute) // the alert waits for 10
	figures, _ := r.m.WorkerFigures("t")
	require.Equal(t, 1, figures.Stuck)
	assert.Equal(t, fleet.Failing, r.m.ShardTrouble("t", 0))
	_, failure := r.m.ShardFailure("t", 0)
	assert.Contains(t, failure, "no database")

	target.leave()
	r.run(time.Minute)
	assert.Empty(t, r.m.ShardTrouble("t", 0), "that worker has ended")
}

func TestRefusalsCallAWorkerAWorker(t *testing.T) {
	r := newWorkerRig(t, 1, nil)
	r.establish(1)
	r.establish(1)[0].call.Unhealthy = "ill"
	r.run(workerLease)
	refusal := r.ask(MoveShard{Type: "t", To: "w0002"}).Err
	assert.Contains(t, refusal, "worker w0002 is unhealthy")
	assert.NotContains(t, refusal, "node")

	rule := protocol.SetRule{Type: "t", Rule: protocol.RuleRequire, Selectors: []string{"name=w0001"}}
	require.Empty(t, r.ask(SetRule{Body: rule}).Err)
	refusal = r.ask(MoveShard{Type: "t", To: "w0002"}).Err
	assert.Contains(t, refusal, "worker w0002 does not match")
	assert.NotContains(t, refusal, "node")
}

// Each attempt outlasts the time for which the failure of a running shard is remembered.
func TestStartsThatKeepTimingOutBackOff(t *testing.T) {
	r := newWorkerRig(t, 1, nil)
	w := r.addPreparing()
	w.hangs = true
	f := r.m.fleetOf(r.m.state.Type("t"))
	for attempt := range 3 {
		r.run(3 * time.Minute)
		r.until(func() bool { return r.record(0).State == protocol.Fenced })
		assert.Equal(t, attempt > 0, f.RetryAt(0) > r.at, "attempt %d", attempt)
		assert.Equal(t, fleet.Failing, r.m.ShardTrouble("t", 0))
	}
	k := slices.IndexFunc(r.notes, func(n Note) bool { return n.Kind == NoteShardsTimedOut })
	assert.Contains(t, r.notes[k].Text, "worker.prepare_timeout")
	assert.NotContains(t, r.notes[k].Text, "worker.timeout")

	for range 400 { // through a timeout and the backoff after it
		r.run(time.Second)
		figures, _ := r.m.WorkerFigures("t")
		require.Equal(t, 1, figures.LongDown)
	}
	w.hangs = false
	r.run(3 * time.Minute)
	figures, _ := r.m.WorkerFigures("t")
	assert.Zero(t, figures.LongDown)
	assert.Empty(t, r.m.ShardTrouble("t", 0))
}

func TestPreparationsThatKeepTimingOutBackOff(t *testing.T) {
	r := newWorkerRig(t, 2, nil)
	r.addPreparing()
	r.run(2 * workerLease)
	r.addPreparing().loadTime = time.Hour
	f := r.m.fleetOf(r.m.state.Type("t"))
	r.run(40 * time.Minute)
	assert.NotZero(t, max(f.MoveAt(0), f.MoveAt(1)))
}

// In a story, x is a crash, + a worker with a new name, and - a graceful stop. Each step takes a second, and a space
// waits for the leases to expire.
func TestAReplacementMayJoinBeforeALeaseExpires(t *testing.T) {
	for story, missing := range map[string]uint32{
		"x+": 0, "xx+": 1, "x+....x+": 0, "x+++....x": 1, "+....x": 1, "x-+": 1, "x x+": 1, "x x++": 0,
	} {
		r := newWorkerRig(t, 1, nil)
		workers := r.establish(8)
		for _, step := range story + " " {
			switch step {
			case 'x':
				workers[0].silent, workers = true, workers[1:]
			case '-':
				workers[0].leave()
				workers = workers[1:]
			case '+':
				r.add("")
			case ' ':
				r.run(2 * workerLease)
			}
			r.run(time.Second)
		}
		assert.Equal(t, missing, r.m.WorkerLosses(r.m.state.Type("t")).Missing, story)
	}
}
