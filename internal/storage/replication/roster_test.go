package replication

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestALargeRosterIsWrittenOnlyWhenItsStoresChange(t *testing.T) {
	r := newRosterTracker()
	write := func(revision uint64, stores ...int) *Write {
		for _, count := range stores {
			members := make([]protocol.MemberRecord, count)
			for n := range members {
				members[n].Info.Store = sharding.Incarnation{1, byte(n)}
			}
			r.advance(MapAdvanced{Revision: revision, Members: members})
		}
		return r.addTo(&Write{})
	}
	require.Len(t, write(1, largeRoster).Roster.Stores, largeRoster)
	require.EqualValues(t, 2, write(2, largeRoster).Roster.Revision)
	require.Len(t, write(3, largeRoster+1).Roster.Stores, largeRoster+1)
	require.Equal(t, &Write{Revision: 4}, write(4, largeRoster+1))
	require.Equal(t, &Write{}, write(4))
	require.Len(t, write(5, largeRoster+2, largeRoster+2).Roster.Stores, largeRoster+2)
	for revision := range uint64(maxSkipped) {
		require.Nil(t, write(6+revision, largeRoster+2).Roster)
	}
	require.NotNil(t, write(100, largeRoster+2).Roster)
}
