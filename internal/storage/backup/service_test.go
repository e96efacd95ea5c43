package backup

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
)

// deposed is a leader that has not heard of its successor.
type deposed struct{ Log }

func (deposed) Leads() bool                            { return true }
func (deposed) ConfirmLeadership(context.Context) bool { return false }

func TestDeposedLeaderGivesNoSurvey(t *testing.T) {
	_, err := (&Service{raft: deposed{}}).serveSurvey(t.Context(), transport.Peer{}, nil)
	assert.ErrorIs(t, err, rpc.ErrNotLeader)
}
