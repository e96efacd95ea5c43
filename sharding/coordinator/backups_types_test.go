package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding/protocol"
)

func TestEachScheduleHasItsOwnOutcomes(t *testing.T) {
	k := twoTypes(t)
	for _, r := range []protocol.BackupRecord{{Name: "own", Types: "t"}, {Name: "general", Error: "full"}} {
		require.Empty(t, k.ask(RecordBackup{r}).Code)
	}
	s := NewState(Mutations{})
	require.NoError(t, s.Restore(snapshotOf(t, k.m.state)))
	assert.Equal(t, "own", s.BackupsOf("t").Success.Name)
	assert.False(t, s.BackupsOf("t").Failing)
	assert.Zero(t, s.Backups().Success)
	assert.Zero(t, s.BackupsOf("t,u").Success, "a schedule that has gained a type is due")
	s.noteRestore()
	assert.True(t, s.BackupsOf("t").Outdated)
}
