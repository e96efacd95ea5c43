package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/load"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
)

// loaded is a cluster in which a owns shard 0, and b owns shard 1. Each is the other's standby.
type loaded struct {
	*keepers
	wall int64
}

var busyShard = protocol.ShardLoad{
	Type: "t", Entities: 3, Rate: 9, Traffic: protocol.Traffic{Fast: 9000, Slow: 8000, Work: 70, Span: 100},
}

func newLoaded(t *testing.T) *loaded {
	k := &loaded{keepers: newKeepers(t, 2, 1, "a", "b"), wall: 1}
	k.ask(Pause{On: true})
	k.pass(100 * time.Second)
	k.report("a", 900, busyShard)
	k.report("b", 0)
	return k
}

func (k *loaded) pass(d time.Duration) {
	k.at, k.wall = k.at.Add(d), k.wall+d.Milliseconds()
	k.do(Ticked{Wall: k.wall})
}

// report has a node of this release report the traffic of some shards, and the bytes of shard 0.
func (k *loaded) report(node string, bytes uint64, shards ...protocol.ShardLoad) []Command {
	load := &protocol.NodeLoad{Entities: new(uint64), Shards: shards, State: &protocol.StateLoad{}}
	if bytes > 0 {
		load.State.Shards = []protocol.ShardStateLoad{{Type: "t", Bytes: bytes}}
	}
	return k.do(Received{who(node), &protocol.Renew{Load: load}})
}

func (k *loaded) input() *pluginapi.Snapshot {
	t := k.m.state.Type("t")
	in, _ := k.m.run(t).scheduler.Input()
	require.NoError(k, in.Validate(nil))
	return in
}

// figures returns the rate, the three averages, the bytes and the age of shard 0.
func (k *loaded) figures() [6]uint64 {
	l := k.input().Load
	return [6]uint64{
		uint64(l.Rate[0]), uint64(l.RateFast[0]), uint64(l.RateSlow[0]), uint64(l.Work[0]),
		l.Bytes[0], uint64(l.Age[0]),
	}
}

// move hands shard 0 to b, and returns what b is told of its load.
func (k *loaded) move() *protocol.ShardLoad {
	require.Empty(k, k.ask(MoveShard{Type: "t", To: "b"}).Err)
	s := k.shards()[0]
	require.Equal(k, protocol.Moving, s.State)
	k.report("a", 0)
	done := Received{s.Owner, &protocol.HandOffComplete{Type: "t", Epoch: s.Epoch}}
	return sent[*protocol.StartShard](k.do(done))[0].Load
}

func (k *loaded) elect() {
	k.lead(k.term + 1)
	k.add("a")
	k.add("b")
}

func TestLoadOutlastsAMove(t *testing.T) {
	k := newLoaded(t)
	assert.Equal(t, [6]uint64{9, 9000, 8000, 70, 900, 100}, k.figures())
	inherited := busyShard
	inherited.Bytes = 900
	assert.Equal(t, &inherited, k.move())

	carried := [6]uint64{9, 9000, 8000, 70, 900, 0}
	assert.Equal(t, carried, k.figures())
	nodes := k.input().Nodes
	assert.Equal(t, pluginapi.Known(0), nodes[0].Load.RateSlow)
	assert.Equal(t, pluginapi.Known(8000), nodes[1].Load.RateSlow)

	k.report("a", 1, protocol.ShardLoad{Type: "t", Traffic: protocol.Traffic{Fast: 1, Span: 1}})
	k.report("b", 0)
	k.report("b", 1, protocol.ShardLoad{Type: "t", Rate: 500, Traffic: protocol.Traffic{Fast: 500_000}})
	assert.Equal(t, carried, k.figures(), "a stale report, silence and provisional figures do not count")

	k.pass(3 * time.Second)
	k.report("b", 950, protocol.ShardLoad{Type: "t", Rate: 1, Traffic: protocol.Traffic{Fast: 2, Slow: 3, Span: 101}})
	assert.Equal(t, [6]uint64{1, 2, 3, 0, 950, 3}, k.figures())
	k.pass(load.CarryFor)
	k.report("b", 0)
	assert.Equal(t, [6]uint64{5: 18}, k.figures(), "now silence means idle")
}

func TestALargeShardKeepsItsSizeUntilItIsMeasured(t *testing.T) {
	k := newLoaded(t)
	k.report("a", 1<<30)
	k.move()
	k.pass(time.Minute)
	k.report("b", 0)
	assert.EqualValues(t, 1<<30, k.input().Load.Bytes[0])
	k.report("b", 1<<20)
	assert.EqualValues(t, 1<<20, k.input().Load.Bytes[0])
	k.report("b", 0)
	assert.Zero(t, k.input().Load.Bytes[0])
}

func TestLoadOutlastsAMoveAndThenTheLeader(t *testing.T) {
	k := newLoaded(t)
	inherited := k.move()
	k.pass(2 * time.Second)
	k.elect()
	k.report("b", 0)
	assert.Equal(t, pluginapi.UnknownLoad, k.input().Load.RateSlow[0], "unknown, and not idle")
	k.report("b", 0, *inherited)
	assert.Equal(t, [6]uint64{9, 9000, 8000, 70, 900, 2}, k.figures())
}

func TestLoadOutlastsTheLeadersNode(t *testing.T) {
	k := newLoaded(t)
	k.m.cfg.Self = who("a")
	k.pass(backUpEvery)
	backup := sent[*protocol.LeaseAck](k.report("b", 0))[0].Backup
	require.NotNil(t, backup)
	assert.Nil(t, sent[*protocol.LeaseAck](k.report("b", 0))[0].Backup, "it is not due again")

	k.m.cfg.Self = who("x")
	k.elect()
	k.do(Received{who("b"), &protocol.Renew{Backup: backup}})
	cmds := k.do(Received{who("a"), &protocol.Stopping{}})
	require.Equal(t, who("b"), k.shards()[0].Owner)
	assert.Equal(t, &backup.Shards[0], sent[*protocol.StartShard](cmds)[0].Load)
	k.report("b", 0)
	assert.Equal(t, [6]uint64{9, 9000, 8000, 70, 900, 0}, k.figures())
}

func TestAgeAfterASnapshot(t *testing.T) {
	k := newLoaded(t)
	snapshot, err := k.m.Snapshot()
	require.NoError(t, err)
	require.NoError(t, k.m.Restore(snapshot))
	k.elect()
	k.pass(7 * time.Second)
	old := busyShard
	old.Age = 107
	k.report("a", 0, old)
	assert.Equal(t, []uint32{107, 7}, k.input().Load.Age, "as the owner says, or else at least that of the snapshot")
}

func TestLoadOfOtherTypes(t *testing.T) {
	k := newLoaded(t)
	other := k.region
	other.Type, other.NumShards, other.Standby = "u", 1, 0
	info := protocol.NodeInfo{Zone: "a", Store: diskOf("a"), MaxWire: protocol.Version}
	k.do(Received{who("a"), &protocol.Register{Info: info, Regions: []protocol.RegionInfo{k.region, other}}})
	k.pass(3 * time.Second)
	k.do(Received{who("a"), &protocol.Renew{Load: &protocol.NodeLoad{
		Entities: new(uint64),
		Shards:   []protocol.ShardLoad{busyShard, {Type: "u", Traffic: protocol.Traffic{Fast: 1, Slow: 2, Work: 3}}},
		State: &protocol.StateLoad{Shards: []protocol.ShardStateLoad{
			{Type: "t", Bytes: 900}, {Type: "u", Bytes: 50}, {Type: "u", Shard: 7, Bytes: 1},
		}},
	}}})
	l := k.input().Nodes[0].Load
	assert.Equal(t, []uint64{9001, 8002, 73, 2, 50},
		[]uint64{l.RateFast.Value, l.RateSlow.Value, l.Work.Value, l.OtherRate.Value, l.OtherBytes.Value})
}

func TestPartialReportEmptiesNoShard(t *testing.T) {
	k := newLoaded(t)
	partial := &protocol.NodeLoad{State: &protocol.StateLoad{Partial: true}}
	k.do(Received{who("a"), &protocol.Renew{Load: partial}})
	assert.Equal(t, []uint32{8000, 0}, k.input().Load.RateSlow)
	assert.Equal(t, []uint64{900, 0}, k.input().Load.Bytes)
}
