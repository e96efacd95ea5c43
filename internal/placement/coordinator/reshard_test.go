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

// newSplittable is a cluster of two nodes with one shard each, and no standbys.
func newSplittable(t *testing.T) *loaded {
	k := &loaded{keepers: newKeepers(t, 2, 0, "a", "b"), wall: 1}
	k.ask(Pause{On: true})
	return k
}

func (k *loaded) reshard(shards uint32) {
	require.Empty(k, k.ask(Reshard{Type: "t", Shards: shards}).Code)
	k.pass(time.Second)
}

// advance has the owner of a child request its next states.
func (k *loaded) advance(child sharding.ShardID, states ...protocol.SplitState) {
	for _, to := range states {
		by := k.shards()[child]
		if to == protocol.SplitCleaned {
			by = k.shards()[int(child)-len(k.shards())/2]
		}
		step := protocol.SplitStep{Child: child, Epoch: by.Epoch, To: to}
		k.do(Received{by.Owner, &protocol.AdvanceSplits{Type: "t", Steps: []protocol.SplitStep{step}}})
	}
}

// finishDoubling takes all splits of the present doubling to their end.
func (k *loaded) finishDoubling() {
	for _, s := range k.shards()[len(k.shards())/2:] {
		k.advance(s.Shard, protocol.SplitSwitched, protocol.SplitLive, protocol.SplitCleaned)
	}
	for _, node := range []string{"a", "b"} {
		k.do(Received{who(node), &protocol.Renew{Applied: k.m.State().Revision()}})
	}
	k.pass(settleFor)
	k.pass(time.Second)
}

func (k *loaded) status() ReshardStatus {
	status, _ := k.m.ReshardStatus("t")
	return status
}

func TestReshardRefusals(t *testing.T) {
	k := newSplittable(t)
	assert.Equal(t, CodeUnknownType, k.ask(Reshard{Type: "other"}).Code)
	assert.Equal(t, CodeConflict, k.ask(PauseReshard{Type: "t"}).Code)
}

func TestReshardNeedsDiskSpace(t *testing.T) {
	k := newSplittable(t)
	state := &protocol.StateLoad{Shards: []protocol.ShardStateLoad{{Type: "t", Bytes: 8 << 30}}}
	load := &protocol.NodeLoad{Entities: new(uint64), State: state, DiskFree: new(uint64)}
	load.Disk = new(uint64)
	*load.DiskFree = 1 << 30
	k.do(Received{k.shards()[0].Owner, &protocol.Renew{Load: load}})

	plan, _ := k.m.PlanReshard(Reshard{Type: "t", Shards: 8})
	assert.EqualValues(t, 8<<30, plan.Bytes, "half of the state in each of two doublings")
	assert.Contains(t, k.ask(Reshard{Type: "t"}).Err, "needs 4096 MiB")
	assert.Len(t, k.shards(), 2)
}

func TestReshardDoublesUntilItsGoal(t *testing.T) {
	k := newSplittable(t)
	k.reshard(8)
	for i, child := range k.shards()[2:] {
		parent := k.shards()[i]
		assert.Equal(t, protocol.SplitFilling, child.Split)
		assert.Equal(t, parent.Owner, child.Owner)
		assert.Greater(t, child.Epoch, parent.Epoch)
	}
	assert.Equal(t, CodeConflict, k.ask(MoveShard{Type: "t", To: k.shards()[1].Owner.Node}).Code)

	k.ask(PauseReshard{Type: "t"})
	k.finishDoubling()
	assert.Equal(t, ReshardStatus{Initial: 2, Shards: 4, Goal: 8, Splits: 6, Finished: 2, Paused: true}, k.status())
	k.reshard(0)
	k.finishDoubling()
	assert.Equal(t, ReshardStatus{Initial: 2, Shards: 8, Goal: 8}, k.status())
}

func TestPausedReshardCanStopAtItsPresentCount(t *testing.T) {
	k := newSplittable(t)
	k.reshard(8)
	k.ask(PauseReshard{Type: "t"})
	k.finishDoubling()

	snapshot := snapshotOf(t, k.m.State())
	restored := New(Config{Self: who("x")})
	require.NoError(t, restored.Restore(snapshot))
	status, _ := restored.ReshardStatus("t")
	assert.Equal(t, k.status(), status)

	k.reshard(4)
	assert.Equal(t, ReshardStatus{Initial: 2, Shards: 4, Goal: 4}, k.status())
}

func TestLowerGoalCompletesAPausedReshard(t *testing.T) {
	k := newSplittable(t)
	k.reshard(8)
	k.ask(PauseReshard{Type: "t"})
	k.finishDoubling()

	stop := Requested{ID: 1, Request: Reshard{Type: "t", Shards: 4}}
	notes := of[Note](k.commit(k.step(stop)))
	require.Len(t, notes, 1)
	assert.Equal(t, "the reshard of t is complete: it has 4 shards", notes[0].Text)
	assert.Empty(t, of[Note](k.commit(k.step(stop))), "a repeat changes nothing")
}

func TestDrainAbortsAnAttemptForGood(t *testing.T) {
	k := newSplittable(t)
	k.reshard(4)
	first := k.shards()[2]
	k.ask(DrainNode{Node: first.Owner.Node, On: true})
	assert.Equal(t, protocol.SplitNone, k.shards()[2].Split)
	assert.Zero(t, k.shards()[2].Owner)
	stale := protocol.SplitStep{Child: 2, Epoch: first.Epoch, To: protocol.SplitSwitched}
	assert.False(t, k.m.state.Type("t").MayAdvanceSplit(stale))
}

func TestDrainWaitsForLateMessages(t *testing.T) {
	k := newSplittable(t)
	k.reshard(4)
	k.advance(2, protocol.SplitSwitched, protocol.SplitLive)
	k.ask(DrainNode{Node: k.shards()[2].Owner.Node, On: true})
	k.pass(settleFor / 10)
	assert.Zero(t, k.shards()[0].Target)
	assert.Zero(t, k.shards()[2].Target)
	k.pass(settleFor / 10)
	assert.NotZero(t, k.shards()[0].Target)
	assert.NotZero(t, k.shards()[2].Target)
}

func TestSnapshotDuringASplit(t *testing.T) {
	k := newSplittable(t)
	k.reshard(8)
	k.advance(2, protocol.SplitSwitched, protocol.SplitLive)
	snapshot, before := snapshotOf(t, k.m.State()), k.status()

	k.m = New(Config{Self: who("x")})
	require.NoError(t, k.m.Restore(snapshot))
	assert.Equal(t, snapshot, snapshotOf(t, k.m.State()))
	assert.Equal(t, before, k.status())
	layout := k.m.State().Layout("t")
	assert.Equal(t, []bool{false, true}, []bool{layout.IsAlias(2), layout.IsAlias(3)})

	k.lead(2)
	k.add("a")
	k.add("b")
	k.finishDoubling()
	assert.Len(t, k.shards(), 8, "a new leader continues")
}

func TestRegistrationTakesEveryFormerCount(t *testing.T) {
	k := newSplittable(t)
	k.reshard(8)
	k.finishDoubling()
	for i, c := range []struct {
		shards  uint32
		refusal string
	}{{2, ""}, {4, ""}, {8, ""}, {1, "set shards = 8"}, {6, "set shards = 8"}, {16, "reshard t --shards 16"}} {
		node, region := who(string(rune('c'+i))), k.region
		region.NumShards = c.shards
		info := protocol.NodeInfo{Store: diskOf(node.Node), MaxWire: protocol.Version}
		acks := sent[*protocol.RegisterAck](k.do(Received{node, &protocol.Register{
			Info: info, Regions: []protocol.RegionInfo{region},
		}}))
		require.Len(t, acks, 1)
		record, _ := k.m.State().Member(node)
		assert.Equal(t, c.refusal == "", slices.Contains(record.Hosts, "t"), "%d shards", c.shards)
		if c.refusal != "" {
			require.Len(t, acks[0].Refused, 1)
			assert.Contains(t, acks[0].Refused[0].Detail, c.refusal)
		}
	}
}

// A strategy of an earlier release knows nothing of splits, and finds no shard of one that it may move.
func TestStrategiesSeeSplitsAsPins(t *testing.T) {
	k := newSplittable(t)
	k.ask(Reshard{Type: "t", Shards: 8})
	k.pass(time.Second)
	in := k.input()
	require.Len(t, in.Owners, 4)
	for shard, owner := range in.Owners {
		assert.Contains(t, in.Pinned, pluginapi.Pin{Shard: uint32(shard), Node: int(owner)})
	}

	k.ask(PauseReshard{Type: "t"})
	k.finishDoubling()
	k.ask(Reshard{Type: "t"})
	k.ask(PauseReshard{Type: "t"})
	in = k.input()
	assert.Equal(t, slices.Repeat([]uint32{pluginapi.NoOwner}, 4), in.Owners[4:], "aliases whose split has not begun")
	assert.Empty(t, in.Pinned)
	assert.Empty(t, of[AskStrategy](k.contact("a", 4)), "no strategy places an alias")
}

func TestChildrenInheritPins(t *testing.T) {
	k := newSplittable(t)
	node := k.shards()[1].Owner.Node
	k.ask(PinShard{Type: "t", Shard: 1, Node: node})
	k.reshard(8)
	k.finishDoubling()
	var want []protocol.PinShard
	for _, shard := range []sharding.ShardID{1, 3, 5, 7} {
		want = append(want, protocol.PinShard{Type: "t", Shard: shard, Node: node})
	}
	assert.Equal(t, want, k.m.State().Pins("t"))
}

func TestAliasFollowsThePinOfItsParent(t *testing.T) {
	k := newSplittable(t)
	k.ask(PinShard{Type: "t", Shard: 1, Node: k.shards()[1].Owner.Node})
	k.ask(Reshard{Type: "t", Shards: 4})
	require.Len(t, k.m.State().Pins("t"), 2)
	k.ask(PinShard{Type: "t", Shard: 1})
	assert.Empty(t, k.m.State().Pins("t"))
}

func TestReshardExcludesOnlyTheRestoreOfItsType(t *testing.T) {
	k := newSplittable(t)
	k.reshard(4)
	restore := protocol.Restore{Backup: sharding.Incarnation{1}, Stage: protocol.RestoreFilling, Types: "t"}
	assert.Contains(t, k.applyUnseen(protocol.KindRestore, protocol.Entry{Restore: &restore}).Detail,
		"is being resharded")
	restore.Types = "other"
	assert.Empty(t, k.applyUnseen(protocol.KindRestore, protocol.Entry{Restore: &restore}).Code)

	assert.Empty(t, k.ask(PauseReshard{Type: "t"}).Code)
	assert.True(t, k.status().Paused)
	assert.Empty(t, k.ask(Reshard{Type: "t"}).Code)
	assert.False(t, k.status().Paused)
}

func TestStatusNamesASplitThatLacksReplicas(t *testing.T) {
	k := newSplittable(t)
	k.reshard(4)
	plan := &protocol.PlanStandbys{Type: "t", Standbys: []protocol.ShardStore{{Epoch: k.shards()[0].Epoch}}}
	k.applyUnseen(protocol.KindPlanStandbys, protocol.Entry{PlanStandbys: plan}) // gives it a record of its replicas
	k.m.state.Type("t").Copies(0).Min = 3
	k.pass(time.Second)
	status, _ := k.m.ReshardStatus("t")
	assert.Contains(t, status.Obstacle, "shard 0 has fewer in-sync replicas than min_replicas")
}

func TestStatusNamesASlowHandler(t *testing.T) {
	k := newSplittable(t)
	k.reshard(4)
	k.finishDoubling()
	k.reshard(8)
	child := k.shards()[5]
	step := protocol.SplitStep{Child: 5, Epoch: child.Epoch, To: protocol.SplitFilling, Why: "x is slow"}
	k.do(Received{child.Owner, &protocol.AdvanceSplits{Type: "t", Steps: []protocol.SplitStep{step}}})
	k.pass(time.Second)
	status, _ := k.m.ReshardStatus("t")
	assert.Equal(t, "the split of shard 1 waits, because x is slow", status.Obstacle)
	assert.Equal(t, [2]uint32{0, 4}, [2]uint32{status.Finished, status.Splits}, "the first reshard does not count")
}

func TestSplitAdvice(t *testing.T) {
	k := newSplittable(t)
	owner := k.shards()[0].Owner
	assert.Empty(t, k.m.SplitAdvice("t"))
	assert.Empty(t, k.m.SplitAdvice("other"))

	k.report(string(owner.Node), 2<<30)
	assert.Regexp(t, "shard 0 of t has 100% of the state.* reshard t --shards 16$", k.m.SplitAdvice("t"))

	hot := busyShard
	hot.Traffic.Fast = 900_000
	load := &protocol.NodeLoad{Entities: new(uint64), Shards: []protocol.ShardLoad{hot}}
	k.do(Received{owner, &protocol.Renew{Load: load}})
	assert.Regexp(t, "100% of the traffic.* reshard t --shards 16$", k.m.SplitAdvice("t"))

	load.HottestKeys = []protocol.EntityLoad{{Type: "t", ID: []byte("acme"), Rate: 800_000}}
	k.do(Received{owner, &protocol.Renew{Load: load}})
	assert.Contains(t, k.m.SplitAdvice("t"), `key "acme"`)

	load.Hottest = []protocol.EntityLoad{{Type: "t", ID: []byte("ada"), Rate: 800_000}}
	k.do(Received{owner, &protocol.Renew{Load: load}})
	assert.Contains(t, k.m.SplitAdvice("t"), `entity "ada" gets most of it, so a split will not help`)

	k = newSplittable(t)
	k.add("c")
	assert.Contains(t, k.m.SplitAdvice("t"), "fewer shards than the 3 nodes")
	k.reshard(4)
	assert.Empty(t, k.m.SplitAdvice("t"), "a reshard is in progress")
}

// A moved shard keeps its rate, but its new owner does not know yet that one key causes it.
func TestSplitAdviceWaitsAfterAMove(t *testing.T) {
	k := newSplittable(t)
	target := k.shards()[1].Owner
	require.Empty(t, k.ask(MoveShard{Type: "t", To: target.Node}).Code)
	k.settle()
	require.Equal(t, target, k.shards()[0].Owner)
	hot := busyShard
	hot.Traffic.Fast = 900_000
	k.report(string(target.Node), 0, hot)
	assert.Contains(t, k.m.SplitAdvice("t"), "in a minute")
	assert.NotContains(t, k.m.SplitAdvice("t"), "reshard")

	k.m.wall += time.Minute.Milliseconds() // without an entry, as while rebalancing is paused
	assert.Contains(t, k.m.SplitAdvice("t"), "reshard t")
}

// A pause names the goal that the leader saw, and may be committed after a request that lowers it.
func TestLatePauseKeepsALowerGoal(t *testing.T) {
	k := newSplittable(t)
	k.reshard(8)
	pause, _ := pauseReshardEntry(k.m.state, PauseReshard{Type: "t"})
	k.reshard(4)
	k.applyUnseen(protocol.KindReshard, protocol.Entry{Reshard: pause.Reshard})
	assert.EqualValues(t, 4, k.status().Goal)
	k.finishDoubling()
	k.applyUnseen(protocol.KindReshard, protocol.Entry{Reshard: pause.Reshard})
	assert.Equal(t, ReshardStatus{Initial: 2, Shards: 4, Goal: 4}, k.status())
}

func TestDrainWaitsForInheritedTells(t *testing.T) {
	for name, end := range map[string]func(*loaded){
		"handled": func(k *loaded) { k.advance(2, protocol.SplitLive); k.pass(time.Second) },
		"timeout": func(k *loaded) { k.pass(time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			k := newSplittable(t)
			k.reshard(4)
			k.advance(2, protocol.SplitSwitched)
			before := k.shards()[2]
			k.ask(DrainNode{Node: before.Owner.Node, On: true})
			k.pass(2 * time.Second)
			assert.Equal(t, before, k.shards()[2])
			end(k)
			assert.NotEqual(t, before.Target, k.shards()[2].Target)
		})
	}
}

// A split leaves all load on its node, and counts no byte twice while both shards store it.
func TestSplitKeepsTheLoadOfItsNode(t *testing.T) {
	k := newSplittable(t)
	owner := k.shards()[0].Owner
	report := func(parent, child uint64) {
		state := &protocol.StateLoad{
			Shards: []protocol.ShardStateLoad{{Type: "t", Bytes: parent}, {Type: "t", Shard: 2, Bytes: child}},
		}
		k.do(Received{owner, &protocol.Renew{Load: &protocol.NodeLoad{State: state}}})
	}
	type loadTotal struct{ fast, slow, work, bytes uint64 }
	total := func() (sum loadTotal) {
		typ := k.m.state.Type("t")
		for _, i := range typ.ShardsOf(k.m.state.SlotOf(owner)) {
			l := k.m.loads.Shard(typ, i)
			sum.fast, sum.slow = sum.fast+uint64(l.Fast), sum.slow+uint64(l.Slow)
			sum.work, sum.bytes = sum.work+uint64(l.Work), sum.bytes+l.Bytes
		}
		in := k.input()
		assert.Equal(t, pluginapi.Known(sum.work), in.Nodes[in.Owners[0]].Load.Work, "the total that strategies see")
		return sum
	}
	k.report(string(owner.Node), 901, busyShard)
	want := loadTotal{fast: 9000, slow: 8000, work: 70, bytes: 901}

	k.reshard(4)
	report(901, 600)
	assert.Equal(t, want, total(), "while the child is filled")
	k.advance(2, protocol.SplitSwitched)
	assert.Equal(t, want, total(), "at the switch")
	report(901, 600)
	assert.Equal(t, want, total(), "until the parent is cleaned")
	k.advance(2, protocol.SplitLive, protocol.SplitCleaned)
	report(301, 600)
	assert.Equal(t, want, total())
	assert.EqualValues(t, 600, k.input().Load.Bytes[2])
}
