package machine_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/internal/machine"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/sharding"
)

// The purge of a corrupt state scans the shard's indexes. After a rollback of the code, all states can be too new, and
// a scan for each would take quadratic time.
func TestNewerStateIsNotCorrupt(t *testing.T) {
	const cborTrue = 0xf5
	for version, corrupt := range map[int]bool{1: true, 2: false} {
		r := newServiceRig(t)
		r.Write(sharding.Row{Key: []byte{rows.KeyState}, Value: rows.Versioned(version, []byte{cborTrue})})
		e := r.kind.NewKeeper().(*machine.Entity)
		require.NoError(t, e.Load(r, r))
		require.Error(t, e.Unreadable())
		isUnknown, isCorrupt := e.StoredState()
		assert.True(t, isUnknown)
		assert.Equal(t, corrupt, isCorrupt, "version %d", version)
	}
}
