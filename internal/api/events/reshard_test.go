package events

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
)

func TestLowerGoalCompletesAPausedReshard(t *testing.T) {
	f := newFollower(t)
	f.apply(protocol.Entry{Kind: protocol.KindCreateCluster, CreateCluster: &protocol.CreateCluster{
		ClusterID: [16]byte{7}, Settings: protocol.Settings{LeaseTTL: 5000}, Version: protocol.Version,
	}})
	f.apply(protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
		Member:  member("a"),
		Info:    protocol.NodeInfo{MinWire: 1, MaxWire: protocol.Version},
		Regions: []protocol.RegionInfo{{Type: "cart", NumShards: 1, Hosts: true}},
	}})
	f.apply(protocol.Entry{Kind: protocol.KindSetStrategy, SetStrategy: &protocol.SetStrategy{
		Type: "cart", Spec: protocol.StrategySpec{Digest: [32]byte{1}, MaxFailures: 1},
	}})
	f.home(protocol.CauseEager, 0, 1, "a")
	reshard := func(shards uint32, paused bool) {
		body := &protocol.Reshard{Type: "cart", Shards: shards, Paused: paused}
		f.apply(protocol.Entry{Kind: protocol.KindReshard, Reshard: body})
	}
	advance := func(epochOf int, to protocol.SplitState) {
		step := protocol.SplitStep{Child: 1, Epoch: f.State().Shards("cart")[epochOf].Epoch, To: to}
		body := &protocol.AdvanceSplits{Type: "cart", Steps: []protocol.SplitStep{step}}
		f.apply(protocol.Entry{Kind: protocol.KindAdvanceSplits, AdvanceSplits: body})
	}
	reshard(4, false)
	advance(0, protocol.SplitPreparing)
	reshard(4, true)
	advance(1, protocol.SplitSwitched)
	advance(1, protocol.SplitLive)
	advance(0, protocol.SplitCleaned)
	advance(0, protocol.SplitDone)
	f.news()

	reshard(2, false)
	assert.Equal(t, []string{"Type cart now has 2 shards."}, f.news())
	reshard(2, false)
	assert.Empty(t, f.news(), "a repeat changes nothing")
}
