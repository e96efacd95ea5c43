package metadata

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Only hosts read the database, and a node that does not host the type may register first.
func TestSplitsAreAdoptedFromALaterNode(t *testing.T) {
	for _, filed := range []uint32{1, 2, 4} {
		w := newDropping(t, protocol.VersionOfSplits, "")
		w.restart("a", protocol.RegionInfo{Type: "db", NumShards: filed})
		w.restart("b", protocol.RegionInfo{Type: "db", NumShards: 4, InitialShards: 1, Persistence: "postgres"})
		w.reload()
		layout := w.s.Layout("db")
		assert.Equal(t, [2]uint32{1, 4}, [2]uint32{layout.Initial(), layout.Count()}, "shards = %d", filed)
	}
}

// A new cluster finds a doubled type in its database. No child is an alias, although none has had an owner yet.
func TestAdoptedChildrenAreNoAliases(t *testing.T) {
	w := newDropping(t, protocol.VersionOfSplits, "")
	before := w.s.Revision()
	w.restart("b", protocol.RegionInfo{Type: "db", NumShards: 4, InitialShards: 1, Persistence: "postgres"})
	for _, since := range []sharding.Revision{{}, before} {
		types := w.s.Delta(1, since).Types
		delta := types[len(types)-1]
		require.True(t, delta.Doubling)
		var switched []sharding.ShardID
		for _, r := range delta.Shards {
			if r.Split == protocol.SplitSwitched {
				switched = append(switched, r.Shard)
			}
		}
		assert.Equal(t, []sharding.ShardID{2, 3}, switched, "since %v", since)
		w.reload()
	}
}

func TestReshardRefusals(t *testing.T) {
	w := newDropping(t, protocol.VersionOfSplits, "")
	ask := func(shards uint32, code string) string {
		before := w.s.Revision()
		e := &protocol.Entry{Kind: protocol.KindReshard, Reshard: &protocol.Reshard{Type: "cart", Shards: shards}}
		defer func() { assert.Equal(t, before, w.s.Revision()) }()
		return w.apply(e, code).Detail
	}
	ask(4, "")
	assert.Contains(t, ask(2, CodeRefused), "cannot be merged")
	assert.Regexp(t, "choose 8$", ask(6, CodeRefused))
	assert.Regexp(t, "choose 16 or 32$", ask(24, CodeRefused))
	assert.Contains(t, ask(1<<30, CodeRefused), "the limit is")
	w.s.restoring.Stage = protocol.RestoreFilling
	assert.Contains(t, ask(8, CodeConflict), "restore")

	old := newDropping(t, protocol.VersionOfSplits-1, "")
	assert.Contains(t, old.s.CheckReshard(&protocol.Reshard{Type: "cart", Shards: 8}).Detail, "drover cluster upgrade")
}

// newSwitched has split shard 0 of "cart", and its child 4 serves.
func newSwitched(t *testing.T) (*dropping, *Type) {
	w := newDropping(t, protocol.Version, protocol.PersistEmbedded)
	w.apply(&protocol.Entry{Kind: protocol.KindReshard, Reshard: &protocol.Reshard{Type: "cart", Shards: 8}}, "")
	for _, step := range []protocol.SplitStep{
		{Child: 4, Epoch: 1, To: protocol.SplitPreparing}, {Child: 4, Epoch: 2, To: protocol.SplitSwitched},
	} {
		body := &protocol.AdvanceSplits{Type: "cart", Steps: []protocol.SplitStep{step}}
		w.apply(&protocol.Entry{Kind: protocol.KindAdvanceSplits, AdvanceSplits: body}, "")
	}
	return w, w.s.Type("cart")
}

// A parent that has never had a second replica has no record of its replicas, and must still remember its new life.
func TestParentThatStartedEmptyTakesNothingBack(t *testing.T) {
	_, typ := newSwitched(t)
	require.True(t, typ.mayUndoSwitch(4))
	typ.copies[0] = nil
	typ.giveUp(0, &protocol.GiveUpStore{Store: diskOf("a")}, protocol.ShardStore{})
	typ.adoptStore(0, typ.owner[0])
	assert.False(t, typ.mayUndoSwitch(4))
}

func TestParentRestartsAboveTheEpochOfItsLostChild(t *testing.T) {
	_, typ := newSwitched(t)
	typ.epoch[4] += 5 // it has failed over a few times
	served := typ.epoch[4]
	typ.giveUp(4, &protocol.GiveUpStore{Store: diskOf("a")}, protocol.ShardStore{})
	require.Equal(t, protocol.Fenced, typ.state[0])
	typ.grant(0, typ.owner[0])
	assert.Greater(t, typ.epoch[0], served)
}

func TestSnapshotWithMissingSplits(t *testing.T) {
	w, typ := newSwitched(t)
	f := typ.form()
	f.Reshard.Splits = f.Reshard.Splits[1:]
	_, err := f.restore(uint32(len(w.s.slots)), uint32(len(w.s.stores)))
	assert.ErrorContains(t, err, "with 3 splits")
}
