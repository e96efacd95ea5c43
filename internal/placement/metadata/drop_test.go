package metadata

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// dropping is a state in which node a hosts "cart" and owns its shard 0.
type dropping struct {
	*stored
	lives byte
}

func newDropping(t *testing.T, version uint8, persistence string) *dropping {
	w := &dropping{stored: &stored{t: t, s: NewState(Mutations{})}}
	w.apply(&protocol.Entry{Kind: protocol.KindCreateCluster, CreateCluster: &protocol.CreateCluster{
		ClusterID: sharding.Incarnation{1}, Settings: protocol.Settings{LeaseTTL: 1000}, Version: version,
	}}, "")
	w.home(0, w.restart("a", cartRegion(4, persistence)), "")
	return w
}

func cartRegion(shards uint32, persistence string) protocol.RegionInfo {
	return protocol.RegionInfo{Type: "cart", NumShards: shards, Hosts: true, Persistence: persistence}
}

func (w *dropping) stop(node sharding.NodeID) {
	if n := w.s.Newest(node); n != 0 {
		w.end(w.s.slots[n].member, protocol.CauseStopped)
	}
}

func (w *dropping) restart(node sharding.NodeID, regions ...protocol.RegionInfo) sharding.Member {
	w.stop(node)
	w.lives++
	m := at(string(node), w.lives)
	w.apply(&protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
		Member: m, Info: protocol.NodeInfo{MaxWire: protocol.Version, Store: diskOf(node)}, Regions: regions,
	}}, "")
	return m
}

func (w *dropping) drop(code string) string {
	w.t.Helper()
	e := &protocol.Entry{Kind: protocol.KindDropType, DropType: &protocol.DropType{Type: "cart"}}
	return w.apply(e, code).Detail
}

func (w *dropping) reload() {
	snapshot, err := w.s.Snapshot()
	require.NoError(w.t, err)
	w.s = NewState(Mutations{})
	require.NoError(w.t, w.s.Restore(snapshot))
}

func TestDropIsRefusedWhileANodeMayHaveTheType(t *testing.T) {
	w := newDropping(t, 7, protocol.PersistEmbedded)
	w.restart("b", protocol.RegionInfo{Type: "cart", NumShards: 4})
	assert.Contains(t, w.drop(CodeConflict), "in the node.toml of nodes a, b")
	both := w.s.MayDrop(DropType{Type: "cart", Down: []sharding.NodeID{"b"}}).Detail
	assert.Regexp(t, "of node a: remove it .* of absent node b: .* is down .* drover cluster forget", both)
	w.restart("a")
	w.stop("a")
	w.stop("b")
	w.reload()
	assert.Contains(t, w.drop(CodeConflict), "of absent node b:", "a has removed the type before it stopped")
	w.apply(&protocol.Entry{Kind: protocol.KindForgetNode, ForgetNode: &protocol.ForgetNode{Node: "b"}}, "")

	w.s.restoring.Stage = protocol.RestoreFilling
	assert.Contains(t, w.drop(CodeConflict), "restore")
	w.s.restoring.Stage = protocol.RestoreDone
	w.drop("")
	first := w.s.Drops()
	w.drop("")
	assert.Equal(t, first, w.s.Drops(), "a repeat changes nothing")
	assert.Equal(t, CodeUnknownType, w.s.MayDrop(DropType{Type: "other"}).Code)
}

func TestNameOfADroppedTypeStartsAnew(t *testing.T) {
	for _, viaMemory := range []bool{false, true} {
		w := newDropping(t, 7, protocol.PersistEmbedded)
		w.restart("a", cartRegion(4, protocol.PersistEmbedded))
		old, _ := w.s.Shard("cart", 0)
		w.restart("a")
		before := w.s.Revision()
		w.drop("")
		w.reload()
		d := w.s.Dropped("cart")
		update := w.s.Delta(1, before)
		assert.True(t, update.Full)
		assert.Empty(t, update.Types)
		assert.Equal(t, []protocol.Drop{d}, update.Drops)

		stale := &protocol.Register{Regions: []protocol.RegionInfo{cartRegion(4, "")}, Applied: before}
		assert.Len(t, w.s.refusedByDrop(stale), 1, "a process that has run the old type")
		stale.Applied = sharding.Revision{}
		assert.Empty(t, w.s.refusedByDrop(stale))

		if viaMemory { // the shard has an owner when the type becomes persistent
			w.home(0, w.restart("a", cartRegion(9, "")), "")
			w.apply(&protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
				Member: at("a", 99), Info: protocol.NodeInfo{MaxWire: protocol.Version, Store: diskOf("a")},
				Regions: []protocol.RegionInfo{cartRegion(9, protocol.PersistEmbedded)},
			}}, "")
		} else {
			w.home(0, w.restart("a", cartRegion(9, protocol.PersistEmbedded)), "")
		}
		now, _ := w.s.Shard("cart", 0)
		assert.Greater(t, d.Fence, old.Epoch)
		assert.Greater(t, now.Epoch, d.Fence)
		require.NotNil(t, now.Copies)
		assert.Equal(t, d.Index, now.Copies.Life)
	}
}

func TestNameIsBlockedUntilTheDatabaseIsPurged(t *testing.T) {
	w := newDropping(t, 7, "postgres")
	w.restart("a")
	w.drop("")
	finish := func(index uint64) {
		e := &protocol.FinishDrop{Type: "cart", Index: index}
		w.apply(&protocol.Entry{Kind: protocol.KindFinishDrop, FinishDrop: e}, "")
	}
	index := w.s.Dropped("cart").Index
	finish(index - 1)
	w.restart("a", cartRegion(2, "postgres"))
	assert.Empty(t, w.s.Types())
	assert.Len(t, w.s.refusedByDrop(&protocol.Register{Regions: []protocol.RegionInfo{cartRegion(2, "")}}), 1)
	finish(index)
	w.restart("a", cartRegion(2, "postgres"))
	assert.Len(t, w.s.Shards("cart"), 2)
}

// A version 6 snapshot has no new field, and the records start with the activation.
func TestUsageAcrossTheUpgrade(t *testing.T) {
	w := newDropping(t, 6, "postgres")
	w.reload()
	assert.False(t, w.s.Usage("cart", nil).Tracked)
	assert.Contains(t, w.s.MayDrop(DropType{Type: "cart"}).Detail, "drover cluster upgrade")
	w.apply(&protocol.Entry{Kind: protocol.KindActivateVersion, ActivateVersion: &protocol.ActivateVersion{Version: 7}},
		"")
	w.stop("a")
	assert.Equal(t, Usage{Absent: []sharding.NodeID{"a"}, Tracked: true}, w.s.Usage("cart", nil))

	for i := range 2 * maxAbsentUsers {
		w.end(w.restart(sharding.NodeID(fmt.Sprint("n", i)), cartRegion(4, "postgres")), protocol.CauseStopped)
	}
	assert.Len(t, w.s.Usage("cart", nil).Absent, maxAbsentUsers+1)
}

// A host that is down during the activation still has the type, whatever the running nodes do afterwards.
func TestHostThatMissesTheUpgradeKeepsItsType(t *testing.T) {
	activate := func(w *dropping, other protocol.RegionInfo) {
		w.restart("b", other)
		w.stop("a")
		w.apply(&protocol.Entry{
			Kind: protocol.KindActivateVersion, ActivateVersion: &protocol.ActivateVersion{Version: 7},
		}, "")
		w.restart("b")
		w.reload()
	}
	w := newDropping(t, 6, "embedded")
	activate(w, cartRegion(4, "embedded"))
	assert.Contains(t, w.drop(CodeConflict), "absent node a")
	w.restart("a")
	w.drop("")

	w = newDropping(t, 6, "postgres")
	activate(w, protocol.RegionInfo{Type: "cart", NumShards: 4})
	assert.Equal(t, Usage{Absent: []sharding.NodeID{"a"}}, w.s.Usage("cart", []sharding.NodeID{"a", "b"}),
		"a proxy says nothing about the hosts")
}
