package node

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// The backup is of three nodes under cluster version 13, where the same file has meant min_replicas = 1, and an
// operator has set 3. The file means 2 in the new cluster.
func TestARestoreRaisesTheDefaultMinReplicas(t *testing.T) {
	file, err := os.ReadFile("testdata/minimum-version-13.backup")
	require.NoError(t, err)
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		for _, name := range []string{"a", "b", "c"} {
			c := f.byDefault(name)
			c.Types[0].Standby = 2
			f.start(c)
			f.settled()
		}
		require.NoError(t, f.leader().api(t).Restore(t.Context(), bytes.NewReader(file)))
		f.awaitReplicas(3, 3)
	})
}
