package consensus

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// A server that restarts answers no vote until it has replayed its log. So a burst of entries is soon followed by a
// snapshot, even on a server that has just started.
func TestBurstOfEntriesIsSoonSnapshotted(t *testing.T) {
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

// Raft counts the entries from an unreadable one on as applied. A snapshot would drop them for good.
func TestNoSnapshotAfterAnUnreadableEntry(t *testing.T) {
	s := &server{id: sharding.NewIncarnation(), dir: t.TempDir()}
	s.change = func(c Config) Config { c.Fatal = func(error) {}; return c }
	start(t, s)
	defer func() { require.NoError(t, s.Close()) }()
	require.NoError(t, s.Bootstrap(t.Context()))
	eventually(t, "it leads", s.rec.leads)
	require.NoError(t, s.raft.Apply([]byte{0xff}, 0).Error())
	require.ErrorContains(t, s.raft.Snapshot().Error(), errBroken.Error())
}
