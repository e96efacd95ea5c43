package metadata

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A restore takes its stages in order, shuts other backups out, and leaves no shard under an epoch of the backup.
func TestStagesOfARestore(t *testing.T) {
	w, a := newStored(t), at("a", 1)
	advance := func(backup byte, stage protocol.RestoreStage, code string) {
		t.Helper()
		body := &protocol.Restore{Backup: sharding.Incarnation{backup}, Stage: stage, Above: 50}
		w.apply(&protocol.Entry{Kind: protocol.KindRestore, Restore: body}, code)
	}
	w.register(a, 10, protocol.PersistEmbedded, "")
	w.home(0, a, "")
	advance(1, protocol.RestoreFilling, CodeRefused)
	w.s.version = 3
	advance(1, protocol.RestoreOpening, CodeConflict)
	advance(1, protocol.RestoreFilling, "")

	image, err := w.s.Snapshot()
	require.NoError(t, err)
	require.NoError(t, w.s.Restore(image))
	advance(2, protocol.RestoreFilling, CodeConflict)
	advance(1, protocol.RestoreOpening, "")
	advance(1, protocol.RestoreFilling, "")
	assert.Equal(t, protocol.RestoreOpening, w.s.Restoring().Stage, "a late entry leads not back")

	w.home(1, a, "")
	assert.Equal(t, protocol.Fenced, w.s.Shards("cart")[0].State)
	assert.EqualValues(t, 51, w.s.Shards("cart")[1].Epoch)
}

func TestPartialRestoreLeavesOtherTypesAlone(t *testing.T) {
	w := newDropping(t, 7, "postgres")
	advance := func(types string, stage protocol.RestoreStage, code string) {
		t.Helper()
		body := &protocol.Restore{Backup: sharding.Incarnation{1}, Stage: stage, Above: 50, Types: types}
		w.apply(&protocol.Entry{V: 7, Kind: protocol.KindRestore, Restore: body}, code)
	}
	before := w.s.Shards("cart")[0]
	advance("carts,pot", protocol.RestoreFilling, "")
	w.reload()
	advance("cart", protocol.RestoreFilling, CodeConflict)
	advance("pot", protocol.RestoreOpening, CodeConflict)
	advance("carts,pot", protocol.RestoreOpening, "")
	advance("carts,pot", protocol.RestoreDone, "")
	assert.Equal(t, before, w.s.Shards("cart")[0])

	advance("cart", protocol.RestoreFilling, "")
	advance("cart", protocol.RestoreOpening, "")
	assert.Equal(t, protocol.Fenced, w.s.Shards("cart")[0].State)
}

func TestOnlyAFillingRestoreIsAbandoned(t *testing.T) {
	w := newDropping(t, 7, "postgres")
	advance := func(types string, stage protocol.RestoreStage, code string) {
		t.Helper()
		body := &protocol.Restore{Backup: sharding.Incarnation{1}, Stage: stage, Types: types}
		w.apply(&protocol.Entry{V: 7, Kind: protocol.KindRestore, Restore: body}, code)
	}
	advance("cart", protocol.RestoreFilling, "")
	advance("pot", protocol.RestoreAbandoned, CodeConflict)
	advance("cart", protocol.RestoreAbandoned, "")
	advance("cart", protocol.RestoreAbandoned, "")
	assert.Zero(t, w.s.Restoring())
	advance("cart", protocol.RestoreOpening, CodeConflict)

	advance("pot", protocol.RestoreFilling, "")
	advance("pot", protocol.RestoreOpening, "")
	advance("pot", protocol.RestoreAbandoned, CodeConflict)
	advance("pot", protocol.RestoreDone, "")
	advance("pot", protocol.RestoreAbandoned, CodeConflict)
	advance("cart", protocol.RestoreAbandoned, "")
	assert.Equal(t, protocol.RestoreDone, w.s.Restoring().Stage)
}

// The epochs that a restore skips had no owner, so they must not make a message to the last owner look overtaken.
func TestSkippedEpochsAreNoOwnersInBetween(t *testing.T) {
	for version, chain := range map[uint8]sharding.Epoch{14: 51, 15: 3} {
		w := newDropping(t, version, "postgres")
		regrant := func() protocol.ShardRecord {
			w.home(0, w.restart("a", cartRegion(4, "postgres")), "")
			return w.s.Shards("cart")[0]
		}
		require.EqualValues(t, 2, regrant().Epoch)
		for _, stage := range []protocol.RestoreStage{protocol.RestoreFilling, protocol.RestoreOpening} {
			body := &protocol.Restore{Backup: sharding.Incarnation{1}, Stage: stage, Above: 50}
			w.apply(&protocol.Entry{V: version, Kind: protocol.KindRestore, Restore: body}, "")
		}
		restored := regrant()
		assert.EqualValues(t, 51, restored.Epoch)
		assert.Equal(t, chain, restored.Chain, "version %d", version)
		assert.EqualValues(t, 52, regrant().Chain, "the owner of epoch 51 is in between")

		w.home(1, w.restart("a", cartRegion(4, "postgres")), "")
		assert.EqualValues(t, 51, w.s.Shards("cart")[1].Chain, "earlier epochs may be those of a dropped type")
	}
}
