package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// drainWithFailingCopies drains node a for up to an hour. A copy of type f to a failing node is given up after a
// minute, which makes its shard back off for longer than other copies avoid that node.
func (g *group) drainWithFailingCopies(failing ...sharding.NodeID) {
	g.ask(DrainNode{Node: "a", On: true})
	began := map[sharding.ShardID]sharding.Instant{}
	for end := g.at.Add(time.Hour); g.at < end && len(g.followerReplicas("a")) > 0; {
		g.at = g.at.Add(2 * time.Second)
		for _, m := range g.m.State().Members() {
			g.do(Received{m.Member, &protocol.Renew{}})
		}
		g.do(Ticked{Wall: 1})
		for _, t := range g.m.state.AllTypes() {
			for i := range t.NumShards() {
				s := t.Record(i)
				switch joiner := s.Copies.Joiner(); {
				case t.Name() != "f" || joiner.IsZero() || !slices.Contains(failing, g.m.state.NodeOfStore(joiner)):
					g.work(t, s)
				case began[s.Shard] == 0:
					began[s.Shard] = g.at
				case g.at.Sub(began[s.Shard]) >= time.Minute:
					delete(began, s.Shard)
					giveUp := request(s, s.Copies.Set...)
					change := giveUp.Message.(*protocol.ChangeSets)
					change.Type, change.Changes[0].Failed = "f", joiner
					g.do(giveUp)
				}
			}
		}
	}
}

func TestADrainEndsAlthoughCopiesToSomeNodesFailSlowly(t *testing.T) {
	for _, cause := range []string{"strategy", "pin", "leading shard"} {
		t.Run(cause, func(t *testing.T) {
			g := newGroup(t, 0, func(g *group) { g.follower.ColocateWith = "" }, "a", "b", "c", "d")
			shard := g.followerReplicas("a")[0]
			switch cause {
			case "pin":
				g.ask(PinShard{Type: "f", Shard: shard, Node: "b"})
			case "leading shard":
				g.ask(PinShard{Type: "t", Shard: shard % 6, Node: "b"})
				g.settle()
				require.Empty(t, g.colocate("f", "t").Code)
			}
			g.drainWithFailingCopies("b", "c")
			require.Empty(t, g.followerReplicas("a"))
		})
	}
}

func TestADrainTriesAFailedNodeAgainIfThereIsNoOther(t *testing.T) {
	g := newGroup(t, 0, nil, "a", "b", "c")
	g.drainWithFailingCopies("b", "c")
	require.NotEmpty(t, g.followerReplicas("a"))
	g.drainWithFailingCopies("b")
	require.Empty(t, g.followerReplicas("a"))
}

func TestAStandbyLeavesAlthoughCopiesToSomeNodesFailSlowly(t *testing.T) {
	g := newGroup(t, 1, func(g *group) { g.follower.ColocateWith = "" }, "a", "b", "c", "d", "e", "f")
	g.ask(Pause{On: true})
	g.drainWithFailingCopies("b", "c", "d")
	require.Empty(t, g.followerReplicas("a"))
}

// The follower's strategy accepts only node b, to which one copy fails.
func TestADrainTriesAFailedNodeAgainIfTheStrategyAcceptsNoOther(t *testing.T) {
	g := newGroup(t, 0, func(g *group) { g.follower.ColocateWith = "" }, "a", "b", "c")
	do := func(ev Event) {
		for asks := of[AskStrategy](g.commit(g.step(ev))); len(asks) > 0; {
			ask := asks[0]
			node := ask.Input.NodeIndex("b")
			if !ask.Input.IsCandidate(node) {
				node = pluginapi.NoTarget
			}
			reply := StrategyAnswered{Ask: ask.Ask}
			reply.Homes.Nodes = slices.Repeat([]int{node}, len(ask.Shards))
			asks = append(asks[1:], of[AskStrategy](g.commit(g.step(reply)))...)
		}
	}
	i := g.followerReplicas("a")[0]
	shard := func() protocol.ShardRecord { return g.m.State().Shards("f")[i] }
	do(Requested{ID: 1, Request: DrainType{Node: "a", Type: "f", On: true}})
	require.Equal(t, diskOf("b"), shard().Copies.Joiner())

	giveUp := request(shard(), shard().Copies.Set...)
	change := giveUp.Message.(*protocol.ChangeSets)
	change.Type, change.Changes[0].Failed = "f", diskOf("b")
	do(giveUp)
	require.Zero(t, shard().Copies.Joiner())
	for range 100 {
		g.at = g.at.Add(3 * time.Second)
		for _, m := range g.m.State().Members() {
			do(Received{m.Member, &protocol.Renew{}})
		}
		do(Ticked{Wall: 1})
	}
	require.Equal(t, diskOf("b"), shard().Copies.Joiner())
}

// However long a copy has run before it fails, a drain goes on to the next node at once, and waits only when all have
// failed. That also holds if the move had begun before the drain.
func TestADrainBacksOffOnlyFromFailedTargets(t *testing.T) {
	for _, beganEarlier := range []bool{false, true} {
		k := newKeepers(t, 1, 0, "a")
		k.ask(Pause{On: true})
		k.add("b2")
		k.add("c3")
		k.settle()
		drain := func() { require.Empty(t, k.ask(DrainNode{Node: "a", On: true}).Err) }
		failCopy := func() sharding.Incarnation {
			k.tick(2, 3*time.Second)
			target := k.shards()[0].Copies.Joiner()
			require.NotZero(t, target, k.m.runs["t"].scheduler.Explain(0))
			k.tick(60, 3*time.Second)
			giveUp := request(k.shards()[0], diskOf("a"))
			giveUp.Message.(*protocol.ChangeSets).Changes[0].Failed = target
			k.do(giveUp)
			return target
		}
		if beganEarlier {
			require.Empty(t, k.ask(MoveShard{Type: "t", To: "b"}).Err)
		} else {
			drain()
		}
		first := failCopy()
		drain()
		require.NotEqual(t, first, failCopy())
		k.tick(2, 3*time.Second)
		require.Zero(t, k.shards()[0].Copies.Joiner(), "both have failed lately")
		k.tick(300, 3*time.Second)
		require.NotZero(t, k.shards()[0].Copies.Joiner())
	}
}
