package metadata

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A hold can join an interrupted restore, survives a snapshot, and cannot end before the restore has.
func TestHold(t *testing.T) {
	s, id := NewState(Mutations{}), sharding.NewIncarnation()
	apply := func(e protocol.Entry) string {
		e.Term = 1
		return s.Apply(s.Index()+1, 1, &e).Code
	}
	advance := func(stage protocol.RestoreStage, hold bool) {
		body := &protocol.Restore{Backup: id, Stage: stage, Hold: hold}
		require.Empty(t, apply(protocol.Entry{Kind: protocol.KindRestore, Restore: body}))
	}
	release := protocol.Entry{Kind: protocol.KindReleaseHold, ReleaseHold: &protocol.ReleaseHold{}}
	require.Empty(t, apply(protocol.Entry{Kind: protocol.KindCreateCluster, CreateCluster: &protocol.CreateCluster{
		ClusterID: id, Settings: protocol.Settings{LeaseTTL: 1000}, Version: protocol.VersionOfRecovery,
	}}))
	advance(protocol.RestoreFilling, false)
	advance(protocol.RestoreFilling, true)
	assert.Equal(t, CodeConflict, apply(release))
	advance(protocol.RestoreOpening, false)
	advance(protocol.RestoreDone, false)

	snapshot, err := s.Snapshot()
	require.NoError(t, err)
	s = NewState(Mutations{})
	require.NoError(t, s.Restore(snapshot))
	assert.True(t, s.Delta(1, sharding.Revision{}).Held)

	require.Empty(t, apply(release))
	advance(protocol.RestoreDone, true) // a late repeat
	assert.False(t, s.Held())
}
