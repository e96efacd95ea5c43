package session

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestLayoutFollowsASwitchThatIsUndone(t *testing.T) {
	m := &typeMap{numShards: 2, records: newPages(2)}
	for _, state := range []protocol.SplitState{protocol.SplitSwitched, protocol.SplitNone, protocol.SplitSwitched} {
		d := protocol.TypeDelta{Initial: 1, NumShards: 2, Doubling: true}
		d.Shards = append(d.Shards, protocol.ShardRecord{Shard: 1, Split: state})
		m.records.set(1, d.Shards[0])
		assert.True(t, m.followLayout(d))
		assert.Equal(t, state == protocol.SplitNone, m.layout.IsAlias(1))
		assert.False(t, m.followLayout(d))
	}
}

// Without a map, a region routes by the configured number of shards. The home of a shard that has been split since
// would make it send the child's messages to the parent.
func TestHomeBeforeTheFirstMapIsIgnored(t *testing.T) {
	s := New(Config{Self: member("a"), Regions: []protocol.RegionInfo{{Type: "t", NumShards: 1}}})
	say := func(m protocol.Directive) []Command {
		return s.Step(1, DirectiveReceived{From: member("l"), Coordinator: true, Message: m})
	}
	home := &protocol.ShardHome{
		Term: 1, Type: "t", Shard: protocol.ShardRecord{Owner: member("b"), Epoch: 1, State: protocol.Homed},
	}
	say(&protocol.Leading{Term: 1, Active: protocol.Version})
	require.Empty(t, say(home))

	say(&protocol.ShardMapUpdate{
		Term: 1, Full: true, To: sharding.Revision{Term: 1, Index: 5},
		Types: []protocol.TypeDelta{{Type: "t", NumShards: 1}},
	})
	require.Equal(t, []Command{ToRegion{Type: "t", Event: Ordered{Directive: home}}}, say(home))
}
