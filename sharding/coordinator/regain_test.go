package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

func (k *keepers) owners() (nodes []sharding.NodeID) {
	for _, s := range k.shards() {
		nodes = append(nodes, s.Owner.Node)
	}
	return nodes
}

// stop and start restart node b with its store.
func (k *keepers) stop() { k.do(Received{who("b"), &protocol.Stopping{}}) }

func (k *keepers) start() {
	k.do(Received{sharding.Member{Node: "b", Incarnation: inc(77)}, &protocol.Register{
		Count: &protocol.StoreCount{}, Regions: []protocol.RegionInfo{k.region},
		Info: protocol.NodeInfo{Zone: "b", Store: diskOf("b"), MaxWire: protocol.Version},
	}})
}

func TestReturningNodeRegainsItsShards(t *testing.T) {
	k := newKeepers(t, 60, 2, "a", "b", "c", "d", "e")
	before := k.owners()
	k.stop()
	require.NotContains(t, k.owners(), sharding.NodeID("b"))
	k.start()
	k.moves = 0
	k.settle()
	assert.Equal(t, before, k.owners())
	assert.Equal(t, 12, k.moves)
	for _, s := range k.shards() {
		assert.Zero(t, s.Copies.Preferred)
	}
}

func TestStrategyRebalancesIfTheNodeStaysAway(t *testing.T) {
	k := newKeepers(t, 60, 2, "a", "b", "c", "d", "e")
	k.stop()
	k.moves = 0
	k.settle()
	require.Zero(t, k.moves)
	k.at = k.at.Add(scheduler.ReturnTimeout)
	k.settle()
	assert.Positive(t, k.moves)
}

func TestPauseHoldsBackTheShardsOfAReturningNode(t *testing.T) {
	k := newKeepers(t, 60, 2, "a", "b", "c")
	before := k.owners()
	k.ask(Pause{On: true})
	k.stop()
	k.start()
	k.settle()
	assert.NotContains(t, k.owners(), sharding.NodeID("b"))
	k.ask(Pause{})
	k.settle()
	assert.Equal(t, before, k.owners())
}
