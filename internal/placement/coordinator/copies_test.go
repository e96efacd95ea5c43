package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// keepers is a cluster whose type keeps state. A node's zone is the first letter of its name.
type keepers struct {
	*rig
	region protocol.RegionInfo
	moves  int
	inUse  bool // see answerIdle
}

func diskOf(node sharding.NodeID) (id sharding.Incarnation) {
	copy(id[:], node)
	return id
}

func newKeepers(t *testing.T, shards uint32, standby uint8, nodes ...string) *keepers {
	return newKeepersAt(t, protocol.Version, shards, standby, nodes...)
}

func newKeepersAt(t *testing.T, version uint8, shards uint32, standby uint8, nodes ...string) *keepers {
	k := &keepers{rig: newRig(t, Config{}), region: protocol.RegionInfo{
		Type: "t", NumShards: shards, Hosts: true, Place: "eager", Strategy: specOf("leastshard"),
		Persistence: protocol.PersistEmbedded, Standby: standby,
	}}
	k.lead(1)
	k.ask(CreateCluster{protocol.CreateCluster{
		ClusterID: inc(9), Settings: protocol.Settings{LeaseTTL: protocol.MaxLeaseTTL}, Version: version,
	}})
	for _, n := range nodes {
		k.add(n)
	}
	k.settle()
	return k
}

func (k *keepers) do(ev Event) []Command { return k.answerIdle(k.answer(k.commit(k.step(ev)))) }

func (k *keepers) ask(q Request) Answer { return of[Answer](k.do(Requested{ID: 1, Request: q}))[0] }

func (k *keepers) add(n string) {
	info := protocol.NodeInfo{Zone: n[:1], Store: diskOf(who(n).Node), MaxWire: protocol.Version}
	k.do(Received{who(n), &protocol.Register{Info: info, Regions: []protocol.RegionInfo{k.region}}})
}

func (k *keepers) shards() []protocol.ShardRecord { return k.m.State().Shards("t") }

func request(s protocol.ShardRecord, set ...sharding.Incarnation) Received {
	return Received{s.Owner, &protocol.ChangeSets{Type: "t", Changes: []protocol.SetChange{
		{Shard: s.Shard, Epoch: s.Epoch, Number: s.Copies.Number, Task: s.Copies.Task, Set: set},
	}}}
}

// settle does what owners do, until the map rests.
func (k *keepers) settle() {
	for before := (sharding.Revision{}); before != k.m.State().Revision(); {
		before = k.m.State().Revision()
		k.at = k.at.Add(3 * time.Second)
		k.do(Ticked{Wall: 1})
		for _, s := range k.shards() {
			switch joiner := s.Copies.Joiner(); {
			case s.State == protocol.Moving:
				k.moves++
				k.do(Received{s.Owner, &protocol.HandOffComplete{Type: "t", Shard: s.Shard, Epoch: s.Epoch}})
			case !joiner.IsZero():
				k.do(request(s, append(slices.Clone(s.Copies.Set), joiner)...))
			case s.Copies != nil && len(s.Copies.Set) > max(1+len(s.Copies.Standbys()), int(s.Copies.Min)):
				k.do(request(s, append(s.Copies.Standbys(), diskOf(s.Owner.Node))...))
			case k.m.state.AllTypes()[0].Busy(uint32(s.Shard)):
				started := []protocol.ShardEpoch{{Shard: s.Shard, Epoch: s.Epoch}}
				k.do(Received{s.Owner, &protocol.ShardStarted{Type: "t", Shards: started}})
				before = sharding.Revision{}
			}
		}
	}
}

func TestAJoinMovesNoMoreStateThanItMust(t *testing.T) {
	k := newKeepers(t, 1000, 0, "a", "b", "c", "d", "e", "f", "g", "h", "i", "j")
	k.add("k")
	k.settle()
	assert.Equal(t, 90, k.moves)
	counts := map[sharding.NodeID]int{}
	for _, s := range k.shards() {
		counts[s.Owner.Node]++
	}
	assert.Equal(t, 90, counts["k"])
	assert.Equal(t, 91, counts["a"])
}

// Standbys go to another zone as soon as there is one, leave a node that is drained, and end when no file wants them.
func TestStandbysFollowZones(t *testing.T) {
	k := newKeepers(t, 20, 1, "aa", "ab")
	k.ask(Pause{On: true})
	inZone := func(zone byte) {
		t.Helper()
		k.settle()
		for _, s := range k.shards() {
			require.Equal(t, zone, s.Copies.Standby[0])
			require.NotEqual(t, diskOf(s.Owner.Node), s.Copies.Standby)
		}
	}
	inZone('a')
	k.add("b")
	inZone('b')
	k.ask(DrainNode{Node: "b", On: true})
	inZone('a')
	k.region.Standby = 0
	for _, n := range []string{"aa", "ab", "b"} {
		k.add(n)
	}
	inZone(0)
}

// A process that ends copies nothing: its shards go to their standbys, or wait.
func TestAnEndCopiesNothing(t *testing.T) {
	for standby, want := range []protocol.ShardState{protocol.Waiting, protocol.Homed} {
		k := newKeepers(t, 9, uint8(standby), "a", "b", "c")
		k.ask(Pause{On: true})
		before := k.shards()
		k.do(Received{who("a"), &protocol.Stopping{Drain: true}})
		k.settle()
		for i, s := range k.shards() {
			if before[i].Owner == who("a") {
				assert.Equal(t, want, s.State)
				assert.True(t, standby == 0 || diskOf(s.Owner.Node) == before[i].Copies.Standby)
			}
		}
	}
}

// A request of a move that was given up counts for no later one, and only the joiner enters (C2).
func TestStaleRequestsForTheSet(t *testing.T) {
	k := newKeepers(t, 1, 0, "a", "b", "c")
	a, b := diskOf("a"), diskOf("b")
	require.Empty(t, k.ask(MoveShard{Type: "t", To: "b"}).Err)
	first := k.shards()[0]
	require.Empty(t, k.ask(MoveShard{Type: "t", To: "a"}).Err)
	require.Empty(t, k.ask(MoveShard{Type: "t", To: "b"}).Err)
	second := k.shards()[0]
	stranger := request(second, a, b)
	stranger.From = who("b")
	for _, ev := range []Received{request(first, a, b), request(second, a, diskOf("c")), request(second, b), stranger} {
		k.do(ev)
		require.Equal(t, second, k.shards()[0])
	}
	snapshot, err := k.m.Snapshot()
	require.NoError(t, err)
	require.NoError(t, k.m.Restore(snapshot))
	k.lead(2)
	k.do(request(second, a, b))
	assert.Equal(t, protocol.Moving, k.shards()[0].State, "another leader goes on")
}

func TestStrategiesSeeState(t *testing.T) {
	k := newKeepers(t, 4, 1, "a", "b")
	state := &protocol.StateLoad{Bytes: 900, Shards: []protocol.ShardStateLoad{
		{Type: "t", Shard: 0, Bytes: 800, Read: 7, Write: 9}, {Type: "other", Write: 1},
	}}
	k.do(Received{who("a"), &protocol.Renew{Seq: 1, Load: &protocol.NodeLoad{State: state}}})
	k.at = k.at.Add(3 * time.Second)
	in := of[AskStrategy](k.do(Ticked{Wall: 1}))[0].Input
	assert.Equal(t, []uint32{0, 1, 0, 1}, in.Owners)
	assert.Equal(t, []uint32{1, 0, 1, 0}, in.Standby)
	assert.Equal(t, []uint64{800, pluginapi.UnknownBytes, 0, pluginapi.UnknownBytes}, in.Load.Bytes)
	assert.Equal(t, [2]uint32{7, 9}, [2]uint32{in.Load.Read[0], in.Load.Write[0]})
	assert.Equal(t, pluginapi.Known(10), in.Nodes[0].Load.Write)
	assert.Equal(t, pluginapi.Known(900), in.Nodes[0].Load.Bytes)
	assert.Empty(t, in.Pinned)
}

// One entry takes a node out, ends the move to it, and has standbys take over. Each shard keeps its own cause.
func TestCausesOfOneEntry(t *testing.T) {
	k := newKeepers(t, 3, 1, "a", "b", "c")
	k.ask(Pause{On: true})
	lost := slices.IndexFunc(k.shards(), func(s protocol.ShardRecord) bool {
		return !k.shards()[0].Copies.Has(diskOf(s.Owner.Node))
	})
	owner := k.shards()[lost].Owner
	require.Empty(t, k.ask(MoveShard{Type: "t", To: owner.Node}).Err)
	k.do(Received{owner, &protocol.Stopping{}})
	stayed, _ := k.m.State().Explain("t", 0)
	taken, _ := k.m.State().Explain("t", sharding.ShardID(lost))
	assert.Equal(t, protocol.CauseAborted, stayed.Decision.Cause)
	assert.Equal(t, protocol.CauseStandby, taken.Decision.Cause)
	assert.Equal(t, taken.Record.Granted, taken.Index)
	assert.Equal(t, taken.Index, stayed.Index)
}

func TestAnOwnerYieldsToABetterCopy(t *testing.T) {
	k := newKeepers(t, 1, 1, "a", "b")
	s := k.shards()[0]
	for _, set := range [][]sharding.Incarnation{nil, {diskOf("b")}} {
		require.Equal(t, s, k.shards()[0], "the last copy stays")
		ev := request(s, set...)
		ev.Message.(*protocol.ChangeSets).Changes[0].Failed = diskOf("a")
		k.do(ev)
	}
	assert.Equal(t, who("b"), k.shards()[0].Owner, "no lease has covered it, so it is released at once")
	assert.False(t, k.shards()[0].Copies.Has(diskOf("a")))
}

// A plan that commits after an owner has yielded can name the heir as a standby. Once the heir owns the shard, every
// plan that kept it would be refused, and the shard would never get its replicas back.
func TestOwnerIsNotKeptAsItsOwnStandby(t *testing.T) {
	k := newKeepers(t, 1, 2, "ax", "ay", "az")
	own, state := diskOf(k.shards()[0].Owner.Node), k.m.state
	c := state.Type("t").Copies(0)
	c.Set, c.Standby, c.Second = []sharding.Incarnation{own}, own, sharding.Incarnation{}
	refresh := request(k.shards()[0], own).Message.(*protocol.ChangeSets) // updates the indexes
	require.Empty(t, k.applyUnseen(protocol.KindChangeSets, protocol.Entry{ChangeSets: refresh}).Code)
	require.Equal(t, own, k.shards()[0].Copies.Standby)
	k.add("aw")
	k.at = k.at.Add(3 * time.Second)
	k.do(Ticked{Wall: 1})
	standbys := k.shards()[0].Copies.Standbys()
	assert.Len(t, standbys, 2)
	assert.NotContains(t, standbys, own)
}
