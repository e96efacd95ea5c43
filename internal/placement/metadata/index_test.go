package metadata

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// checkIndexes compares the indexes with new ones.
func checkIndexes(t require.TestingT, s *State) {
	for _, ts := range s.types {
		kept, holders, wanted := *ts.currentIndex(), ts.Holders(), ts.StandbysWanted()
		derived := s.derived
		ts.index, s.derived = newShardIndex(ts.numShards), nil
		for i := range ts.numShards {
			ts.index.invalidate(i)
		}
		require.Equal(t, *ts.currentIndex(), kept)
		require.Equal(t, ts.Holders(), holders)
		require.Equal(t, ts.StandbysWanted(), wanted)
		ts.index, s.derived = kept, derived
	}
}

// A draining member may own shards once state can be copied. A server that has just restored a snapshot has no cached
// holders, and must decide like the others.
func TestActivationDecidesAlikeAfterSnapshot(t *testing.T) {
	for _, restored := range []bool{true, false} {
		w, a, again := newStored(t), at("a", 1), at("a", 2)
		register := func(m sharding.Member) {
			w.apply(&protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
				Member: m,
				Info:   protocol.NodeInfo{MaxWire: protocol.Version, Store: sharding.Incarnation{10}},
				Regions: []protocol.RegionInfo{
					{Type: "cart", NumShards: 4, Hosts: true, Persistence: protocol.PersistEmbedded},
				},
			}}, "")
		}
		register(a)
		w.home(0, a, "")
		register(again)
		w.apply(&protocol.Entry{Kind: protocol.KindSetDrain, SetDrain: &protocol.SetDrain{Member: again, On: true}}, "")
		w.end(a, protocol.CauseSuperseded)
		w.is(0, protocol.Waiting, sharding.Member{})
		if restored {
			image, err := w.s.Snapshot()
			require.NoError(t, err)
			require.NoError(t, w.s.Restore(image))
		}
		w.apply(&protocol.Entry{
			Kind:            protocol.KindActivateVersion,
			ActivateVersion: &protocol.ActivateVersion{Version: protocol.VersionOfCopies},
		}, "")
		w.is(0, protocol.Homed, again)
		checkIndexes(t, w.s)
	}
}
