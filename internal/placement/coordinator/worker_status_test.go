package coordinator

import (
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
	assert.Contains(t, refusal, "worker w0002 may not have")
	assert.NotContains(t, refusal, "node")
}
