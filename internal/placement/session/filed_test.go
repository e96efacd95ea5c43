package session

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The cluster knows what each node's file names. A node whose file changes registers again at once; what it
// said before stands as it was said.
func TestChangedFileIsRegistered(t *testing.T) {
	self, leader := sharding.Member{
		Node:        "a",
		Incarnation: sharding.Incarnation{1},
	}, sharding.Member{Node: "l", Incarnation: sharding.Incarnation{2}}
	cluster := sharding.Incarnation{3}
	s := New(Config{Self: self, ClusterID: cluster, Regions: []protocol.RegionInfo{
		{
			Type:      "t",
			NumShards: 4,
			Strategy:  protocol.StrategySpec{Source: "one"},
		}, {Type: "u", NumShards: 4, Strategy: protocol.StrategySpec{Source: "other"}}}})
	registers := func(cmds []Command) (out []*protocol.Register) {
		for _, c := range cmds {
			if send, ok := c.(SendLeader); ok {
				if r, ok := send.Message.(*protocol.Register); ok {
					out = append(out, r)
				}
			}
		}
		return out
	}
	before := registers(s.Step(1, DirectiveReceived{
		From:        leader,
		Coordinator: true,
		Message:     &protocol.Leading{Term: 1, Active: protocol.Version},
	}))
	require.Len(t, before, 1)
	s.Step(2, DirectiveReceived{
		From:        leader,
		Coordinator: true,
		Message:     &protocol.RegisterAck{Term: 1, ClusterID: cluster, LeaseTTL: 6000},
	})

	after := registers(s.Step(3, StrategyFiled{Type: "t", Strategy: protocol.StrategySpec{Source: "two"}}))
	require.Len(t, after, 1)
	assert.Equal(t, "two", after[0].Regions[0].Strategy.Source)
	assert.Equal(t, "other", after[0].Regions[1].Strategy.Source)
	assert.Equal(t, "one", before[0].Regions[0].Strategy.Source)
}
