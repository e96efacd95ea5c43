package pebblestore

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// The caller of a compaction gives up while compactions are paused. The one behind it runs when the pause ends.
func TestCompactionIsCanceledDuringAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := openMeasured(t, vfs.NewMem())
		defer m.close()
		db := m.db.Load()
		m.store(apply(cart(0), documents(0, 1, 100)...))
		db.sorter.pause(sortAgain)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, m.compactType(ctx, cart(0).Type), context.DeadlineExceeded)

		ctx, cancel = context.WithTimeout(t.Context(), 2*sortAgain)
		defer cancel()
		require.NoError(t, m.compactType(ctx, cart(0).Type))
		require.Zero(t, db.Metrics().Levels[0].TablesCount)
		require.Same(t, db, m.db.Load())
	})
}
