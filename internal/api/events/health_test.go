package events

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
)

func TestHealthEventsNameTheCause(t *testing.T) {
	f := threeNodes(t, "", 2)
	for _, name := range []string{"a", "b", "c"} {
		f.apply(protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
			Member: member(name), Info: protocol.NodeInfo{MinWire: 1, MaxWire: protocol.Version},
			Regions: []protocol.RegionInfo{{Type: "cart", NumShards: 1000, Hosts: true}},
		}})
	}
	version := &protocol.ActivateVersion{Version: protocol.Version}
	f.apply(protocol.Entry{Kind: protocol.KindActivateVersion, ActivateVersion: version})
	f.news()

	cut := protocol.Conditions{{Fault: protocol.FaultPartition, Message: "cut off"}}
	lossy := protocol.Conditions{{Fault: protocol.FaultPacketLoss, Message: "lossy"}}
	for _, conditions := range []protocol.Conditions{cut, cut, nil, nil, lossy, cut} {
		set := &protocol.SetHealth{Member: member("a"), Conditions: conditions}
		f.apply(protocol.Entry{Kind: protocol.KindSetHealth, SetHealth: set})
	}
	f.apply(protocol.Entry{Kind: protocol.KindPlanMoves, PlanMoves: &protocol.PlanMoves{
		Type: "cart", Decision: protocol.Decision{Cause: protocol.CauseHealth, Seq: 1},
		Moves: []protocol.Move{{Shard: 0, From: member("a"), Epoch: 1, Target: member("b")}},
	}})
	f.apply(protocol.Entry{Kind: protocol.KindFenceShards, FenceShards: &protocol.FenceShards{
		Type: "cart", Cause: protocol.CauseHealth, Shards: []protocol.ShardEpoch{{Shard: 1, Epoch: 1}},
	}})
	f.lose("a")

	var told []string
	for _, e := range f.history.After(f.read).Events[:7] {
		told = append(told, e.Text+" "+e.Why)
	}
	const cause = " Cause: cut off (partition)."
	assert.Equal(t, []string{
		"Node a is unhealthy." + cause,
		"Node a is healthy again. ",
		"Node a is unhealthy. Cause: lossy (packet_loss).",
		"Node a is still unhealthy." + cause,
		"Shard 0 of cart is moving from a to b. The owner is unhealthy." + cause,
		"Shard 1 of cart was revoked from a. The owner is unhealthy." + cause,
		"Node a was lost. Its 5s lease expired while it was unhealthy." + cause,
	}, told)
}
