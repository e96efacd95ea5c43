package node

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// The same file has meant min_replicas = 1 in the old cluster, and means 2 in the new one.
func TestARestoreRaisesTheDefaultMinReplicas(t *testing.T) {
	start := func(t *testing.T, version uint8) *fleet {
		f := newFleet(t)
		f.firstVersion = version
		for _, name := range []string{"a", "b", "c"} {
			c := f.byDefault(name)
			c.Types[0].Standby = 2
			f.start(c)
			f.settled()
		}
		return f
	}
	var file bytes.Buffer
	bubble.Test(t, func(t *testing.T) {
		f := start(t, protocol.VersionOfSafeDefaults-1)
		f.leader().adds(t)
		require.NoError(t, f.leader().raft.Commit(t.Context(), coordinator.SetMinReplicas{Type: "counter", Min: 3}))
		f.awaitReplicas(3, 3)
		require.NoError(t, f.leader().backups.Backup(t.Context(), &file, true))
	})
	bubble.Test(t, func(t *testing.T) {
		f := start(t, 0)
		require.NoError(t, f.leader().api(t).Restore(t.Context(), &file))
		f.awaitReplicas(3, 3)
	})
}
