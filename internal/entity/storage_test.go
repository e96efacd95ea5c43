package entity

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
)

// The store goes back to an earlier state while a shard's log is closed. The shard restarts from that state.
func TestIdleShardRestartsAfterTheStoreWentBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, &disk{Memory: journal.NewMemory()}, soonRests)
		var log bytes.Buffer
		s.setLogger(slog.New(slog.NewTextHandler(&log, nil)))
		s.want(s.ask("a", "plus", 5, 0), protocol.StatusOK, "5")
		s.pass(2 * time.Minute)
		s.pass(12 * time.Minute)
		require.False(t, s.open())

		s.disk.Memory = journal.NewMemory()
		s.ask("a", "show", "{}", 0)
		s.pass(time.Second)
		require.Equal(t, 1, strings.Count(log.String(), "the store has lost changes"))
		s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "1")
		assert.True(t, s.open())
	})
}
