package deploy

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/service/batcher"
	"github.com/droverhq/drover/sharding"
)

// Rates and histograms are summed, the busiest names are kept, and a host without figures is named.
func TestCommandsOfHostsAreMerged(t *testing.T) {
	turns := func(n uint64, outcome, bucket int) (s batcher.CommandStats) {
		s.Turns[outcome], s.TimeBuckets[bucket] = n, n
		return s
	}
	replies := []batcher.Commands{
		{Period: time.Minute, ByName: map[string]batcher.CommandStats{"pay": turns(600, batcher.TurnReply, 1)}},
		{Period: 10 * time.Second, ByName: map[string]batcher.CommandStats{"pay": turns(20, batcher.TurnFailed, 12)}},
		{},
	}
	for host, reply := range replies[:2] {
		reply.ByName[batcher.OtherCommands] = turns(1000, batcher.TurnBad, 0)
		for i := range 99 {
			reply.ByName[fmt.Sprint(host, i)] = turns(1, batcher.TurnBad, 0)
		}
	}
	hosts := []protocol.MemberRecord{2: {Member: sharding.Member{Node: "old"}}}

	v := commandsView(hosts, replies, []error{2: errors.New("unknown method")})
	require.Len(t, v.Commands, batcher.MaxCommands+1)
	assert.Equal(t, spec.CommandStatsView{
		Command: "pay", Rate: 12, Turns: 620, Failed: 20, Timed: 620,
		P50Seconds: &batcher.TimeBuckets[1], P99Seconds: &batcher.TimeBuckets[12],
	}, v.Commands[0])
	other := v.Commands[batcher.MaxCommands]
	assert.Equal(t, batcher.OtherCommands, other.Command)
	assert.EqualValues(t, 2099, other.Bad)
	assert.Equal(t, []sharding.NodeID{"old"}, v.Unmeasured)
}

func TestFailingCommandsComeFirst(t *testing.T) {
	var busy, failing batcher.CommandStats
	busy.Turns[batcher.TurnReply], failing.Turns[batcher.TurnFailed] = 1000, 1
	reply := batcher.Commands{ByName: map[string]batcher.CommandStats{"look": busy, "pay": failing}}
	v := commandsView(nil, []batcher.Commands{reply}, []error{nil})
	assert.Equal(t, "pay", v.Commands[0].Command)
}
