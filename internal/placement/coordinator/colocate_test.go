package coordinator

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// group is a cluster with the leading type "t" of 6 shards, and the follower "f" of 12. A node's zone is its first
// letter.
type group struct {
	*keepers
	follower protocol.RegionInfo
	restarts int
	copies   int // of the follower, that have been completed
}

func newGroup(t *testing.T, standby uint8, change func(*group), nodes ...string) *group {
	g := &group{keepers: newKeepers(t, 6, standby)}
	g.follower = g.region
	g.follower.Type, g.follower.NumShards, g.follower.ColocateWith = "f", 12, "t"
	if change != nil {
		change(g)
	}
	for _, n := range nodes {
		g.register(who(n))
	}
	g.settle()
	return g
}

func (g *group) register(m sharding.Member) []Command {
	return g.do(Received{m, &protocol.Register{
		Count: &protocol.StoreCount{}, Regions: []protocol.RegionInfo{g.follower, g.region},
		Info: protocol.NodeInfo{Zone: string(m.Node[:1]), Store: diskOf(m.Node), MaxWire: protocol.Version},
	}})
}

func (g *group) kill(node sharding.NodeID) {
	g.do(Received{g.m.state.MemberAt(g.m.state.Newest(node)), &protocol.Stopping{}})
}

func (g *group) restart(node sharding.NodeID) {
	g.restarts++
	g.register(sharding.Member{Node: node, Incarnation: inc(100 + g.restarts)})
}

// settle does what the owners of both types do, until the map has rested for a minute. It fails if shards keep moving.
func (g *group) settle() {
	for rounds, quiet := 0, 0; quiet < 20; rounds++ {
		require.Less(g, rounds, 300, "the shards do not come to rest")
		before := g.m.State().Revision()
		g.at = g.at.Add(3 * time.Second)
		g.do(Ticked{Wall: 1})
		for _, t := range g.m.state.AllTypes() {
			for i := range t.NumShards() {
				g.work(t, t.Record(i))
			}
		}
		if quiet++; before != g.m.State().Revision() {
			quiet = 0
		}
	}
}

func (g *group) work(t *metadata.Type, s protocol.ShardRecord) {
	changeSet := func(set ...sharding.Incarnation) {
		ev := request(s, set...)
		ev.Message.(*protocol.ChangeSets).Type = t.Name()
		g.do(ev)
	}
	switch joiner := s.Copies.Joiner(); {
	case s.Owner.IsZero():
	case s.State == protocol.Moving:
		g.do(Received{s.Owner, &protocol.HandOffComplete{Type: t.Name(), Shard: s.Shard, Epoch: s.Epoch}})
	case !joiner.IsZero():
		if changeSet(append(slices.Clone(s.Copies.Set), joiner)...); t.Name() == "f" {
			g.copies++
		}
	case s.Copies != nil && len(s.Copies.Set) > 1+len(s.Copies.Standbys()):
		changeSet(append(s.Copies.Standbys(), diskOf(s.Owner.Node))...)
	case t.Busy(uint32(s.Shard)):
		started := []protocol.ShardEpoch{{Shard: s.Shard, Epoch: s.Epoch}}
		g.do(Received{s.Owner, &protocol.ShardStarted{Type: t.Name(), Shards: started}})
	}
}

func (g *group) requireTogether() {
	g.Helper()
	leading := g.shards()
	for i, s := range g.m.State().Shards("f") {
		with := leading[i%len(leading)]
		require.False(g, s.Owner.IsZero())
		require.Equal(g, with.Owner, s.Owner, "shard %d: %+v", i, g.m.Obstacles("f", s.Shard))
		if s.Copies != nil && with.Copies != nil {
			require.ElementsMatch(g, with.Copies.Set, s.Copies.Set, "the replicas of shard %d", i)
		}
	}
	require.Equal(g, metadata.Colocation{Leading: "t"}, g.m.State().Rules("f").Colocation)
}

func (g *group) colocate(t sharding.TypeName, with ...string) Answer {
	return g.ask(SetRule{protocol.SetRule{Type: t, Rule: protocol.RuleColocate, Selectors: with}})
}

func TestFollowersComeToRestWithTheirLeadingShards(t *testing.T) {
	nodes := []string{"aa", "ab", "ba", "bb", "c"}
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			g, r := newGroup(t, uint8(seed%3), nil, nodes...), rand.New(rand.NewPCG(seed, 0))
			g.requireTogether()
			for range 8 {
				node, shard := sharding.NodeID(nodes[r.IntN(len(nodes))]), sharding.ShardID(r.IntN(6))
				switch r.IntN(5) {
				case 0:
					g.kill(node)
					g.settle()
					g.restart(node)
				case 1:
					g.ask(DrainNode{Node: node, On: true})
					g.settle()
					g.requireTogether()
					g.ask(DrainNode{Node: node})
				case 2:
					g.ask(MoveShard{Type: "t", Shard: shard, To: node})
				case 3:
					g.ask(PinShard{Type: "t", Shard: shard, Node: node})
				case 4:
					g.ask(PinShard{Type: "f", Shard: shard, Node: node})
					g.settle()
					require.Equal(t, node, g.m.State().Shards("f")[shard].Owner.Node, "its own pin comes first")
					g.ask(PinShard{Type: "f", Shard: shard})
				}
				g.settle()
				g.requireTogether()
			}
		})
	}
}

func TestAFailoverIsMendedWithoutACopy(t *testing.T) {
	g := newGroup(t, 2, nil, "a", "b", "c")
	g.kill("a")
	before := g.copies
	g.settle()
	assert.Zero(t, g.m.State().Rules("f").Colocation.Apart)
	assert.Equal(t, before, g.copies)
}

func TestADrainCopiesAFollowerOnce(t *testing.T) {
	g := newGroup(t, 0, nil, "a", "b", "c")
	g.ask(Pause{On: true})
	g.ask(DrainNode{Node: "a", On: true})
	g.settle()
	g.requireTogether()
	assert.Equal(t, 4, g.copies)
}

func TestContactAllocatesTheLeadingShard(t *testing.T) {
	g := newGroup(t, 0, func(g *group) { g.region.Place, g.follower.Place = "", "" }, "a", "b", "c")
	g.ask(MoveShard{Type: "t", To: "a"})
	for _, shard := range []sharding.ShardID{7, 6} {
		g.do(Received{who("a"), &protocol.GetShardHome{Type: "f", Shards: []sharding.ShardID{shard}}})
		g.settle()
		s := g.m.State().Shards("f")[shard]
		require.False(t, s.Owner.IsZero())
		assert.Equal(t, g.shards()[shard-6].Owner, s.Owner)
		assert.EqualValues(t, 1, s.Epoch, "it has not moved")
	}
}

func TestAFollowerStaysApartWhereItIsForbidden(t *testing.T) {
	g := newGroup(t, 1, func(g *group) { g.follower.Require = "zone!=u" }, "a", "b", "u")
	var apart []sharding.ShardID
	for i, s := range g.m.State().Shards("f") {
		require.False(t, s.Owner.IsZero())
		assert.False(t, s.Copies.Has(diskOf("u")))
		o := g.m.Obstacles("f", s.Shard)
		assert.Equal(t, metadata.TypeShard{Type: "t", Shard: sharding.ShardID(i % 6)}, o.Follows)
		if g.shards()[i%6].Owner.Node == "u" {
			apart = append(apart, s.Shard)
			assert.Contains(t, o.Apart, "require")
		} else {
			assert.Empty(t, o.Apart)
		}
	}
	assert.Len(t, apart, 4, "the leading type still uses all nodes")
	assert.Equal(t, metadata.Colocation{Leading: "t", Apart: 4, ApartShards: apart}, g.m.State().Rules("f").Colocation)
}

func TestColocationIsSetAndRemoved(t *testing.T) {
	g := newGroup(t, 1, func(g *group) { g.follower.ColocateWith = "" }, "a", "b", "c", "d")
	for _, refused := range [][2]string{{"f", "f"}, {"f", "none"}, {"t", "f"}} {
		assert.Equal(t, CodeConflict, g.colocate(sharding.TypeName(refused[0]), refused[1]).Code, refused)
	}
	g.ask(Pause{On: true})
	require.Empty(t, g.colocate("f", "t").Code)
	g.settle()
	require.Positive(t, g.m.State().Rules("f").Colocation.Apart, "a pause stops it")
	g.ask(Pause{})
	g.settle()
	g.requireTogether()

	snapshot, err := g.m.Snapshot()
	require.NoError(t, err)
	restored := NewState(Mutations{})
	require.NoError(t, restored.Restore(snapshot))
	assert.Equal(t, g.m.State().Rules("f"), restored.Rules("f"))

	away := MoveShard{Type: "f", To: g.shards()[1].Owner.Node}
	assert.Equal(t, CodeConflict, g.ask(away).Code, "it would move back")
	assert.Equal(t, CodeConflict, g.ask(Reshard{Type: "t", Shards: 24}).Code, "f has only 12")
	g.ask(Pause{On: true}) // or its own strategy would move it
	require.Empty(t, g.colocate("f").Code)
	g.follower.ColocateWith = "t"
	g.register(who("a"))
	assert.Zero(t, g.m.State().Rules("f").Colocation, "a file does not set it again")
	assert.Empty(t, g.ask(away).Code)
}

func TestALeadingTypeIsNotDropped(t *testing.T) {
	g := newGroup(t, 0, nil, "a")
	g.do(Received{who("a"), &protocol.Register{
		Count: &protocol.StoreCount{}, Regions: []protocol.RegionInfo{g.follower},
		Info: protocol.NodeInfo{Store: diskOf("a"), MaxWire: protocol.Version},
	}})
	assert.Equal(t, CodeConflict, g.ask(DropType{Type: "t"}).Code)
	require.Empty(t, g.colocate("f").Code)
	assert.Empty(t, g.ask(DropType{Type: "t"}).Err)
}

// The leading type may have been resharded since its files were written.
func TestARuleThatCannotHoldIsReported(t *testing.T) {
	g := newGroup(t, 0, func(g *group) { g.follower.NumShards = 3 }, "a", "b")
	assert.Contains(t, g.m.State().Rules("f").Colocation.Inactive, "reshard f --shards 6")
	assert.False(t, g.m.State().Shards("f")[2].Owner.IsZero())
}

func TestTheLeadingStrategyAndTheCaptureSeeTheMetricsOfTheGroup(t *testing.T) {
	g := newGroup(t, 0, nil, "a", "b")
	g.ask(Pause{On: true})
	values := []protocol.ShardValue{{Shard: 0, Value: 1}, {Shard: 6, Value: 2}}
	owner, heap := g.shards()[0].Owner, protocol.Metric{Type: "f", Name: "heap", OfNode: true, Node: new(uint64(5))}
	g.do(Received{owner, &protocol.Renew{Load: &protocol.NodeLoad{Entities: new(uint64), Metrics: []protocol.Metric{
		{Type: "t", Name: "both", Shards: values[:1]}, {Type: "f", Name: "both", Shards: values},
		{Type: "t", Name: "partly", Shards: values[:1]}, {Type: "f", Name: "partly", Shards: values[:1]},
		{Type: "f", Name: "follower", Shards: values}, heap,
	}}}})
	in := g.m.StrategyInput("t")
	require.NoError(t, in.Validate(nil))
	for name, want := range map[string]uint32{"both": 4, "partly": pluginapi.UnknownLoad, "follower": 3} {
		assert.Equal(t, want, in.Load.Metric(name)[0], name)
	}
	assert.Equal(t, pluginapi.Known(5), in.Nodes[in.NodeIndex(string(owner.Node))].Metric("heap"))

	members := g.m.captureMembers()
	captured := members[slices.IndexFunc(members, func(m CapturedMember) bool { return m.Member == owner })]
	assert.Subset(t, captured.Report.Metrics, []protocol.Metric{{Type: "f", Name: "both", Shards: values}, heap})
}

func TestTheLeadingStrategySeesTheLoadOfItsGroup(t *testing.T) {
	g := newGroup(t, 0, nil, "a", "b")
	g.ask(Pause{On: true})
	load := &protocol.NodeLoad{Entities: new(uint64), State: &protocol.StateLoad{}}
	for _, s := range []metadata.TypeShard{{Type: "f", Shard: 0}, {Type: "f", Shard: 6}, {Type: "t", Shard: 0}} {
		busy := busyShard
		busy.Type, busy.Shard = s.Type, s.Shard
		load.Shards = append(load.Shards, busy)
		load.State.Shards = append(load.State.Shards, protocol.ShardStateLoad{Type: s.Type, Shard: s.Shard, Bytes: 100})
	}
	load.Types = []protocol.TypeLoad{{Type: "f", Busy: 500_000, Handled: 3, Delay: 8}, {Type: "t", Handled: 1}}
	owner := g.shards()[0].Owner
	g.do(Received{owner, &protocol.Renew{Load: load}})
	check := func(node sharding.NodeID) pluginapi.NodeLoad {
		in, _ := g.m.run(g.m.state.Type("t")).scheduler.Input()
		require.NoError(t, in.Validate(nil))
		assert.Equal(t, 3*busyShard.Traffic.Slow, in.Load.RateSlow[0])
		assert.EqualValues(t, 300, in.Load.Bytes[0])
		l := in.Nodes[in.NodeIndex(string(node))].Load
		assert.Equal(t, pluginapi.Known(3*uint64(busyShard.Traffic.Slow)), l.RateSlow)
		assert.Equal(t, pluginapi.Known(0), l.OtherRate)
		return l
	}
	l := check(owner.Node)
	assert.Equal(t, []pluginapi.Figure{pluginapi.Known(500_000), pluginapi.Known(4), pluginapi.Known(6)},
		[]pluginapi.Figure{l.Busy, l.Handled, l.Delay})

	other := g.shards()[1].Owner
	g.do(Received{other, &protocol.Renew{Load: &protocol.NodeLoad{Entities: new(uint64)}}})
	require.Empty(t, g.ask(MoveShard{Type: "t", To: other.Node}).Code)
	g.settle()
	check(other.Node) // the pause holds the followers back, and they count where they will go
}

func TestTheLogKeepsTheKeySeparator(t *testing.T) {
	g := newGroup(t, 0, func(g *group) { g.follower.KeySeparator = ":" }, "a")
	snapshot, err := g.m.Snapshot()
	require.NoError(t, err)
	restored := NewState(Mutations{})
	require.NoError(t, restored.Restore(snapshot))
	assert.Equal(t, ":", restored.Layout("f").KeySeparator())

	g.follower.KeySeparator = ""
	refused := sent[*protocol.RegisterAck](g.register(who("b")))[0].Refused
	require.Len(t, refused, 1)
	assert.Equal(t, protocol.RefusedKeySeparator, refused[0].Code)
	member, _ := g.m.State().Member(who("b"))
	assert.NotContains(t, member.Hosts, sharding.TypeName("f"))
}

// If a shard weighed less on a node that its follower may not use, a strategy would move ever more shards there.
func TestAGroupWeighsTheSameWhereItsFollowerIsForbidden(t *testing.T) {
	g := newGroup(t, 0, nil, "a", "b")
	excluded, other := g.shards()[0].Owner, g.shards()[1].Owner
	require.Empty(t, g.require("f", "name!="+string(excluded.Node)).Code)
	g.settle()
	for name, owner := range map[sharding.TypeName]sharding.Member{"t": excluded, "f": other} {
		busy := busyShard
		busy.Type, busy.Shard = name, 0
		load := &protocol.NodeLoad{Entities: new(uint64)}
		load.Shards = append(load.Shards, busy)
		g.do(Received{owner, &protocol.Renew{Load: load}})
	}
	in, _ := g.m.run(g.m.state.Type("t")).scheduler.Input()
	require.NoError(t, in.Validate(nil))
	assert.Equal(t, 2*busyShard.Traffic.Slow, in.Load.RateSlow[0])
	assert.Equal(t, pluginapi.Known(0), in.Nodes[in.NodeIndex(string(other.Node))].Load.OtherRate)
}
