package coordinator

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestTheLogTellsTheSourceOfAMove(t *testing.T) {
	k := newRuled(t, 1, "", nil, "a", "b")
	shard := sharding.ShardID(slices.Index(k.ownerNames(), "a"))
	expect := func(source string, cause protocol.Cause) {
		t.Helper()
		x, _ := k.m.State().Explain("t", shard)
		require.Equal(t, cause, x.Decision.Cause)
		assert.Equal(t, source, scheduler.SourceOf(x.Decision.Cause, x.Reason))
	}
	expect("allocation", protocol.CauseEager)
	k.kill("a")
	expect("failover", protocol.CauseStandby)
	k.restart("a", "eu")
	expect("return", protocol.CauseStore)

	k.ask(Pause{On: true})
	k.ask(MoveShard{Type: "t", Shard: shard, To: "b"})
	k.settle()
	expect("operator", protocol.CauseOperator)
	k.ask(PinShard{Type: "t", Shard: shard, Node: "a"})
	k.settle()
	expect("pin", protocol.CauseOperator)
	k.ask(PinShard{Type: "t", Shard: shard})
	k.ask(DrainNode{Node: "a", On: true})
	k.settle()
	expect("drain", protocol.CauseDrain)
	k.ask(DrainNode{Node: "a"})
	k.settle()
	k.do(Received{who("b"), &protocol.Stopping{Drain: true}})
	expect("shutdown", protocol.CauseDrain)

	k, shard = newRuled(t, 0, "", nil, "a"), 0
	k.kill("a")
	expect("fencing", protocol.CauseStopped)
	k.restart("a", "eu")
	expect("restart", protocol.CauseStore)
	assert.Equal(t, "restart", scheduler.SourceOf(protocol.CauseSuperseded, metadata.ReasonRestart))
	assert.Equal(t, "rebalance", scheduler.SourceOf(protocol.CauseRebalance, "pinned"), "a strategy may say anything")
	assert.Empty(t, scheduler.SourceOf(protocol.CauseAborted, ""))
}
