package dataplane

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Watches and lists would take the oldest version for a permanent conflict.
func TestVersionIsUnknownBeforeTheFirstLease(t *testing.T) {
	p := &Plane{session: session.New(session.Config{})}
	p.session.Step(1, session.DirectiveReceived{
		From:        sharding.Member{Node: "a", Incarnation: sharding.NewIncarnation()},
		Coordinator: true, Message: &protocol.Leading{Term: 1},
	})
	p.noteAuthority()
	require.NotZero(t, p.leaderless.Load(), "the leader has been heard")
	require.Zero(t, p.active.Load())
}
