package control

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/placement/coordinator"
)

// Each answer goes to whoever asked, whatever else is asked meanwhile, and nothing is kept for those who gave up.
func TestAnswersFindWhoAsked(t *testing.T) {
	waiting := requests[coordinator.Answer]{}
	var askers sync.WaitGroup
	for range 100 {
		askers.Go(func() {
			id, answer := waiting.add()
			defer waiting.remove(id)
			go waiting.reply(id, coordinator.Answer{ID: id})
			assert.Equal(t, id, (<-answer).ID)
		})
		askers.Go(func() {
			id, _ := waiting.add()
			waiting.remove(id)
			waiting.reply(id, coordinator.Answer{ID: id}) // it comes too late
		})
	}
	askers.Wait()
	assert.Empty(t, waiting.waiting)
}

// A rejection maps to Unavailable, which clients retry, only if nothing was done.
func TestErrorOf(t *testing.T) {
	for code, want := range map[string]problem.Kind{
		coordinator.CodeNoCluster:      problem.Unavailable,
		coordinator.CodeUnknownOutcome: problem.UnknownOutcome,
		coordinator.CodeConflict:       problem.Conflict,
	} {
		assert.True(t, rpc.HasKind(ErrorOf(coordinator.Answer{Code: code, Err: "why"}), want), code)
	}
	for _, code := range []string{coordinator.CodeNotLeader, coordinator.CodeStaleTerm, coordinator.CodeUnavailable} {
		assert.ErrorIs(t, ErrorOf(coordinator.Answer{Code: code, Err: "why"}), rpc.ErrNotLeader, code)
	}
}
