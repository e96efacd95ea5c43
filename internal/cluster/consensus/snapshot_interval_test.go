package consensus

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// A server that restarts answers no vote until it has replayed its log. So a burst of entries is soon followed by a
// snapshot, even on a server that has just started.
func TestBurstOfEntriesIsSoonSnapshotted(t *testing.T) {
	bubble.Test(t, testBurstOfEntriesIsSoonSnapshotted)
}

func testBurstOfEntriesIsSoonSnapshotted(t *testing.T) {
	s := &server{id: sharding.NewIncarnation(), dir: t.TempDir()}
	start(t, s)
	defer func() { require.NoError(t, s.Close()) }()
	require.NoError(t, s.Bootstrap(t.Context()))
	eventually(t, "it leads", s.rec.leads)
	for seq := range raft.DefaultConfig().SnapshotThreshold {
		s.out.Put(entryOf(seq))
	}
	eventually(t, "a snapshot", func() bool { return s.raft.Stats()["last_snapshot_index"] != "0" })
}
