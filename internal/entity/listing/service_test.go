package listing

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/metadata"
)

// deposed is a leader that has not heard of its successor yet.
type deposed struct{ viewed bool }

func (*deposed) Leads() bool                            { return true }
func (*deposed) ConfirmLeadership(context.Context) bool { return false }
func (d *deposed) ViewState(func(*metadata.State))      { d.viewed = true }

func TestDeposedLeaderLocatesNothing(t *testing.T) {
	log := &deposed{}
	_, err := (&Service{raft: log}).serveLocate(t.Context(), transport.Peer{}, window{Type: "t", Size: 1})
	assert.ErrorIs(t, err, rpc.ErrNotLeader)
	assert.False(t, log.viewed, "its state may lack a shard that the successor has allocated")
}
