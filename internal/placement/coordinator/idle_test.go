package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// answerIdle has the owners report every shard as idle, unless k.inUse is set.
func (k *keepers) answerIdle(cmds []Command) []Command {
	for _, send := range of[Send](cmds) {
		ask, is := send.Message.(*protocol.AskIdle)
		if !is {
			continue
		}
		answer := &protocol.ShardsIdle{Type: ask.Type}
		for _, se := range append(ask.Shards, ask.Returns...) {
			if k.inUse {
				answer.InUse = append(answer.InUse, protocol.ShardInUse{Shard: se.Shard, Epoch: se.Epoch, Left: 9000})
			} else {
				answer.Idle = append(answer.Idle, se)
			}
		}
		cmds = append(cmds, k.do(Received{send.To, answer})...)
	}
	return cmds
}

// newUnreplicated returns three nodes whose type has no embedded state, and a strategy that balances the counts.
func newUnreplicated(t *testing.T, region protocol.RegionInfo) *keepers {
	region.Type, region.NumShards, region.Hosts, region.Place = "t", 12, true, "eager"
	region.Strategy = specOf("leastshard")
	k := &keepers{rig: newRig(t, Config{}), region: region}
	k.lead(1)
	k.ask(CreateCluster{protocol.CreateCluster{
		ClusterID: inc(9), Settings: protocol.Settings{LeaseTTL: protocol.MaxLeaseTTL}, Version: protocol.Version,
	}})
	for _, n := range []string{"a", "b", "c"} {
		k.add(n)
	}
	k.passes(2)
	return k
}

func TestWhichDrainedShardsReturn(t *testing.T) {
	for _, c := range []struct {
		name    string
		region  protocol.RegionInfo
		away    time.Duration
		returns bool
	}{
		{"proxy", protocol.RegionInfo{ExternalState: true}, 0, true},
		{"database", protocol.RegionInfo{Persistence: "postgres"}, 0, true},
		{"memory", protocol.RegionInfo{}, 0, false},
		{"too late", protocol.RegionInfo{ExternalState: true}, 3 * time.Minute, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			k := newUnreplicated(t, c.region)
			before := k.shards()
			k.ask(DrainNode{Node: "b", On: true})
			k.settle()
			k.at = k.at.Add(c.away)
			k.settle()
			k.ask(DrainNode{Node: "b"})
			k.settle()
			returned := 0
			for i, s := range k.shards() {
				if x, _ := k.m.State().Explain("t", s.Shard); x.Decision.Cause == protocol.CauseMembership &&
					s.Owner == who("b") && before[i].Owner == who("b") {
					returned++
				}
			}
			assert.Equal(t, map[bool]int{true: 4}[c.returns], returned)
		})
	}
}

func TestWaitingMovesOfARebalance(t *testing.T) {
	k := newUnreplicated(t, protocol.RegionInfo{ExternalState: true})
	busy := func() []pluginapi.Busy {
		in, _ := k.m.run(k.m.state.Type("t")).scheduler.Input()
		return in.Busy
	}
	k.inUse, k.moves = true, 0
	k.add("d")
	k.settle()
	k.settle()
	require.Len(t, busy(), 3, "the strategy sees them at their target, and plans no more")
	assert.Equal(t, 3, busy()[0].Target)
	assert.Contains(t, k.m.Obstacles("t", sharding.ShardID(busy()[0].Shard)).Blocked, "9s")

	k.ask(Pause{On: true})
	k.settle()
	assert.Empty(t, busy())
	k.ask(Pause{})
	k.settle()
	k.settle()
	require.Len(t, busy(), 3)
	assert.Zero(t, k.moves)

	k.inUse = false
	k.settle()
	assert.Equal(t, 3, k.moves, "later passes have not outdated them")
}

// The work of all types shares the leader's time, so reviews that use it up would stop the repair of standbys.
func TestManyWaitsLeaveTimeForOtherWork(t *testing.T) {
	k := &keepers{rig: newRig(t, Config{}), inUse: true, region: protocol.RegionInfo{
		Type: "t", NumShards: sharding.MaxShards, Hosts: true, Place: "eager", ExternalState: true,
	}}
	k.lead(1)
	k.ask(CreateCluster{protocol.CreateCluster{
		ClusterID: inc(9), Settings: protocol.Settings{LeaseTTL: protocol.MaxLeaseTTL}, Version: protocol.Version,
	}})
	tick := func() {
		k.at = k.at.Add(50 * time.Millisecond)
		k.do(Ticked{Wall: 1})
	}
	k.add("a")
	for typ := k.m.state.Type("t"); typ.Owner(sharding.MaxShards-1) == 0; {
		tick()
	}
	k.add("b")
	k.ask(DrainNode{Node: "a", On: true})
	run := func(d time.Duration) (backlog time.Duration) {
		for until := k.at.Add(d); k.at < until; {
			tick()
		}
		return k.m.busyUntil.Sub(k.at)
	}
	before := run(7 * time.Second)
	in, _ := k.m.run(k.m.state.Type("t")).scheduler.Input()
	require.Equal(t, sharding.MaxShards, len(in.Busy))
	assert.Less(t, run(time.Second), max(before, time.Second/2), "the charged time must not outrun the clock")
}
