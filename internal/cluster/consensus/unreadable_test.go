package consensus

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// Raft counts an unreadable entry and all later ones as applied, and runs until the node has stopped. A snapshot would
// drop those entries permanently, and a leader would decide without them.
func TestUnreadableEntryEndsSnapshotsAndLeadership(t *testing.T) {
	bubble.Test(t, testUnreadableEntryEndsSnapshotsAndLeadership)
}

func testUnreadableEntryEndsSnapshotsAndLeadership(t *testing.T) {
	s := &server{id: sharding.NewIncarnation(), dir: t.TempDir()}
	s.change = func(c Config) Config { c.Fatal = func(error) {}; return c }
	start(t, s)
	defer func() { require.NoError(t, s.Close()) }()
	require.NoError(t, s.Bootstrap(t.Context()))
	eventually(t, "it leads", s.rec.leads)

	require.NoError(t, s.raft.Apply([]byte{0xff}, 0).Error())
	require.ErrorContains(t, s.raft.Snapshot().Error(), errBroken.Error())
	require.False(t, s.rec.leads())

	s.Post(coordinator.BarrierDone{Term: s.raft.CurrentTerm()})
	require.True(t, s.View(func() {}))
	require.False(t, s.rec.leads(), "nor does it begin to lead")
}
