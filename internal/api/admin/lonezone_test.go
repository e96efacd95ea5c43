package admin

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestSmallNodeAloneInItsZoneGetsAWarning(t *testing.T) {
	// A node's zone is the first letter of its name. Node c has that capacity, and that many of 30 shards.
	warnings := func(replicas int, capacity uint64, held int, others ...sharding.NodeID) []string {
		var members []protocol.MemberRecord
		for _, node := range append(others, "c") {
			members = append(members, protocol.MemberRecord{Member: sharding.Member{Node: node},
				Hosts: []sharding.TypeName{"t"}, Info: protocol.NodeInfo{Zone: string(node[:1])}})
		}
		members[len(others)].Info.Capacity = capacity
		return loneZoneWarnings("t", 30, replicas, map[sharding.NodeID]int{"c": held}, members)
	}
	assert.Equal(t, []string{"node c is alone in zone c, so it holds a replica of every shard of t, 5.7 times its " +
		"share: add a node to that zone, or make this one larger"}, warnings(3, 25, 30, "a1", "a2", "b1", "b2"))
	assert.Len(t, warnings(2, 100, 30, "a1", "a2", "a3"), 1, "it is small for its zone")
	assert.Empty(t, warnings(3, 100, 30, "a", "b"), "three equal nodes")
	assert.Empty(t, warnings(3, 200, 30, "a1", "a2", "b1", "b2"), "it is as large as the other zones")
	assert.Empty(t, warnings(3, 25, 12, "a1", "a2", "b1", "b2"), "it does not hold every shard")
	assert.Empty(t, warnings(2, 25, 30, "a1", "a2", "b1", "b2"), "there are enough other zones")
	assert.Empty(t, warnings(3, 25, 30, "a", "b", "c2"), "it is not alone")
}
