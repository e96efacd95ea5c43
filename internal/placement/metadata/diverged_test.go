package metadata

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A store has diverged exactly if the log has never recorded the count that was confirmed to it.
func TestDivergedStores(t *testing.T) {
	s, id := NewState(Mutations{}), sharding.Incarnation{1}
	s.version = protocol.VersionOfRecovery
	s.storeNumber(id, "a")
	by := func(process byte, start, records uint64) protocol.ConfirmedCount {
		return protocol.ConfirmedCount{Count: wrote(start, records), Process: sharding.Incarnation{process}}
	}
	record := func(c protocol.ConfirmedCount) {
		s.stores[0].count = c.Count
		s.appendCountHistory(&s.stores[0], c)
	}
	diverged := func(c protocol.ConfirmedCount, records uint64) bool {
		return s.Diverged(&protocol.Register{
			Info: protocol.NodeInfo{Store: id}, Count: new(wrote(c.Count.Start, records)), Confirmed: c,
		})
	}
	record(by(1, 10, 5))
	record(by(1, 10, 9))
	record(by(2, 30, 20))
	require.False(t, diverged(by(2, 30, 20), 25), "it has written since its last renewal")
	require.False(t, diverged(by(1, 10, 5), 7), "an old image")
	require.False(t, diverged(by(0, 0, 0), 25), "an older release")
	require.False(t, diverged(by(3, 40, 20), 20), "the lost history has only a restart")
	require.True(t, diverged(by(2, 30, 21), 21), "ahead")
	require.True(t, diverged(by(3, 40, 20), 21), "ahead after a restart")
	require.True(t, diverged(by(3, 20, 12), 12), "another history, which looks older")
	require.True(t, diverged(by(3, 30, 12), 12), "another history with the same start")
	require.True(t, diverged(by(1, 10, 12), 12), "the original of an image that has served since")

	for start := range uint64(2 * maxHistory) {
		record(by(4, 100+start, 30))
	}
	require.Len(t, s.stores[0].history, maxHistory)
	require.False(t, diverged(by(1, 10, 5), 7), "an image that is older than the history")
}
