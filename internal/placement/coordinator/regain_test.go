package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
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

// While a node is awaited, the strategy may only give that node's shards to their other standbys.
func TestStrategyRebalancesIfTheNodeStaysAway(t *testing.T) {
	k := newKeepers(t, 60, 2, "a", "b", "c", "d", "e")
	before := k.shards()
	k.stop()
	k.moves = 0
	k.settle()
	for i, s := range k.shards() {
		if before[i].Owner == who("b") {
			require.True(t, before[i].Copies.Has(diskOf(s.Owner.Node)))
		} else {
			require.Equal(t, before[i].Owner, s.Owner)
		}
	}
	k.moves, k.at = 0, k.at.Add(scheduler.ReturnTimeout)
	k.add("f")
	k.settle()
	assert.Positive(t, k.moves)
}

func TestStrategyCorrectsAFailoverAndTheShardStillReturns(t *testing.T) {
	k := budgeted{newKeepers(t, 12, 2, "a", "b", "c")}
	before := k.owners()
	k.stop()
	k.rebalance(func(s *pluginapi.Snapshot) (plan pluginapi.Plan) {
		for i := range s.Owners {
			if c := s.NodeIndex("c"); s.OwnerOf(uint32(i)) != c {
				plan.Moves = append(plan.Moves, pluginapi.Move{Shard: uint32(i), Target: c})
			}
		}
		return plan
	})
	promoted := 0
	for i, s := range k.shards() {
		if s.State == protocol.Moving {
			promoted++
			require.EqualValues(t, "b", before[i], "only the shards of the absent node move")
			k.commit(k.step(Received{s.Owner, &protocol.HandOffComplete{Type: "t", Shard: s.Shard, Epoch: s.Epoch}}))
			require.Equal(t, diskOf("b"), k.shards()[i].Copies.Preferred)
		}
	}
	require.Positive(t, promoted)
	k.start()
	k.settle()
	assert.Equal(t, before, k.owners())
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
