package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

func TestEachScheduleHasItsOwnOutcomes(t *testing.T) {
	k := twoTypes(t)
	for _, r := range []protocol.BackupRecord{{Name: "own", Types: "t"}, {Name: "general", Error: "full"}} {
		require.Empty(t, k.ask(RecordBackup{r}).Code)
	}
	s := NewState(Mutations{})
	require.NoError(t, s.Restore(snapshotOf(t, k.m.State())))
	assert.Equal(t, "own", s.BackupsOf("t").Success.Name)
	assert.False(t, s.BackupsOf("t").Failing)
	assert.Zero(t, s.Backups().Success)
	assert.Zero(t, s.BackupsOf("t,u").Success, "a schedule that has gained a type is due")
	for stage := protocol.RestoreFilling; stage <= protocol.RestoreDone; stage++ {
		body := &protocol.Restore{Backup: inc(1), Stage: stage}
		require.Empty(t, s.Apply(s.Index()+1, 1,
			&protocol.Entry{Kind: protocol.KindRestore, Term: 1, Restore: body}).Code)
	}
	assert.True(t, s.BackupsOf("t").Outdated)
}
