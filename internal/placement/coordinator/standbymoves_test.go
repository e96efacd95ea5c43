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

// lastStandby puts all shards on the first candidate, and all standbys on the last.
type lastStandby struct{}

func (lastStandby) Allocate(s *pluginapi.Snapshot, shards []uint32) (h pluginapi.Homes, _ error) {
	for range shards {
		h.Nodes, h.Standbys = append(h.Nodes, s.Candidates[0]), append(h.Standbys, s.Candidates[len(s.Candidates)-1:])
	}
	return h, nil
}

func (lastStandby) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	plan, last := pluginapi.Plan{Standbys: []pluginapi.StandbyMove{}}, s.Candidates[len(s.Candidates)-1]
	for i, from := range s.Standby {
		if from != pluginapi.NoOwner && int(from) != last {
			plan.Standbys = append(plan.Standbys, pluginapi.StandbyMove{Shard: uint32(i), From: int(from), To: last})
		}
	}
	return plan, nil
}

func (k *keepers) standbyCounts() map[sharding.NodeID]int {
	counts := map[sharding.NodeID]int{}
	for _, s := range k.shards() {
		for _, store := range s.Copies.Standbys() {
			counts[k.m.state.NodeOfStore(store)]++
		}
	}
	return counts
}

// passes lets the strategy be asked several times, and the owners do what follows.
func (k *keepers) passes(n int) {
	for range n {
		k.at = k.at.Add(time.Minute)
		k.settle()
	}
}

func TestStandbysAreBalancedAfterAJoin(t *testing.T) {
	for standby := range 2 {
		k := newKeepers(t, 60, uint8(standby+1), "a", "b", "c")
		k.ask(Pause{On: true})
		k.add("d")
		k.add("e")
		k.passes(2)
		assert.Zero(t, k.standbyCounts()["e"], "rebalancing is paused")

		k.ask(Pause{})
		k.passes(6)
		counts := k.standbyCounts()
		require.Len(t, counts, 5)
		for node, n := range counts {
			assert.InDelta(t, 12*(standby+1), n, 2, "node %s", node)
		}
		before := k.shards()
		k.passes(3)
		assert.Equal(t, before, k.shards())
	}
}

func TestStrategyPlacesStandbys(t *testing.T) {
	k := newKeepers(t, 8, 1)
	k.region.Strategy, k.region.Expect = specOf("last"), 3
	k.ask(Pause{On: true})
	for _, n := range []string{"a", "b", "c"} {
		k.add(n)
	}
	k.passes(2)
	assert.Equal(t, map[sharding.NodeID]int{"c": 8}, k.standbyCounts())

	k.ask(Pause{})
	k.add("d")
	k.passes(4)
	assert.Equal(t, map[sharding.NodeID]int{"d": 8}, k.standbyCounts(), "the leader does not balance them")

	require.Empty(t, k.ask(SwapStrategy{Type: "t", Spec: specOf("fill")}).Err)
	k.passes(4)
	assert.Len(t, k.standbyCounts(), 3, "now it does")
}

// newStandbyMove has one shard on node a, whose standby is being moved from b to c.
func newStandbyMove(t *testing.T) (*keepers, protocol.ShardRecord) {
	k := newKeepers(t, 1, 1)
	k.region.Strategy, k.region.Expect = specOf("last"), 2
	k.add("a")
	k.add("b")
	k.passes(2)
	k.add("c")
	k.tick(3, time.Minute)
	moving := k.shards()[0]
	require.Equal(t, diskOf("c"), moving.Copies.Joiner())
	require.True(t, moving.Copies.Has(diskOf("b")))
	return k, moving
}

func (k *keepers) tick(n int, every time.Duration) {
	for range n {
		k.at = k.at.Add(every)
		k.do(Ticked{Wall: 1})
	}
}

// The old standby's node restarts. It must keep its replica and catch up, and be unready until then.
func TestAbsentReplicaEndsAStandbyMove(t *testing.T) {
	k, moving := newStandbyMove(t)
	evict := request(moving, diskOf("a"))
	change := &evict.Message.(*protocol.ChangeSets).Changes[0]
	change.Failed, change.Absent = diskOf("b"), true
	k.do(evict)
	assert.Equal(t, []sharding.Incarnation{diskOf("b")}, k.shards()[0].Copies.Former)
	assert.NotEqual(t, diskOf("c"), k.shards()[0].Copies.Joiner())
}

func TestFailedStandbyMoveIsNotRepeatedAtOnce(t *testing.T) {
	k, moving := newStandbyMove(t)
	giveUp := request(moving, moving.Copies.Set...)
	giveUp.Message.(*protocol.ChangeSets).Changes[0].Failed = diskOf("c")
	k.do(giveUp)
	k.tick(4, time.Minute)
	assert.Zero(t, k.shards()[0].Copies.Joiner())
	k.tick(2, time.Minute)
	assert.Equal(t, diskOf("c"), k.shards()[0].Copies.Joiner())
}

// Whatever ends the copy, the replica that was to be replaced is a standby again in the same entry.
func TestFailedStandbyMoveKeepsTheOldReplica(t *testing.T) {
	b, c := diskOf("b"), diskOf("c")
	for name, fail := range map[string]func(*keepers, protocol.ShardRecord){
		"the owner gives up": func(k *keepers, r protocol.ShardRecord) {
			e := request(r, r.Copies.Set...).Message.(*protocol.ChangeSets)
			e.Changes[0].Failed = c
			k.applyUnseen(protocol.KindChangeSets, protocol.Entry{ChangeSets: e})
		},
		"the new node goes": func(k *keepers, _ protocol.ShardRecord) {
			k.applyUnseen(protocol.KindDeregister, protocol.Entry{Deregister: &protocol.Deregister{Member: who("c")}})
		},
		"the owner goes": func(k *keepers, _ protocol.ShardRecord) {
			// Node b is shutting down, so it does not take over.
			ending := &protocol.SetDrain{Member: who("b"), On: true, Ends: true}
			k.applyUnseen(protocol.KindSetDrain, protocol.Entry{SetDrain: ending})
			k.applyUnseen(protocol.KindDeregister, protocol.Entry{Deregister: &protocol.Deregister{Member: who("a")}})
		},
	} {
		k, moving := newStandbyMove(t)
		fail(k, moving)
		assert.Equal(t, b, k.m.state.AllTypes()[0].Copies(0).Standby, name)
	}
}

func TestStrategiesSeeAllReplicas(t *testing.T) {
	k := newKeepers(t, 1, 2, "a", "b")
	k.ask(Pause{On: true})
	k.passes(1)
	k.add("c")
	k.tick(2, 3*time.Second)
	input := func() *pluginapi.Snapshot { in, _ := k.m.runs["t"].scheduler.Input(); return in }
	assert.Equal(t, []pluginapi.Pin{{Node: 2}}, input().Joining)
	assert.Nil(t, input().Standby2)
	k.settle()
	assert.Empty(t, input().Joining)
	assert.Equal(t, [][]uint32{{1}, {2}}, [][]uint32{input().Standby, input().Standby2})
}

// handOver moves the only shard to a node without a replica. It returns the record that the new owner sees first.
func (k *keepers) handOver(to sharding.NodeID) protocol.ShardRecord {
	require.Empty(k, k.ask(PinShard{Type: "t", Node: to}).Err)
	k.tick(2, time.Second)
	s := k.shards()[0]
	k.do(request(s, append(slices.Clone(s.Copies.Set), diskOf(to))...))
	copies := k.shards()[0].Copies
	k.do(Received{s.Owner, &protocol.HandOffComplete{Type: "t", Epoch: s.Epoch}})
	k.tick(1, time.Second)
	s = k.shards()[0]
	require.Equal(k, to, s.Owner.Node)
	s.Copies = copies
	return s
}

// The new owner asks to evict the previous one, before it learns that the leader has made that one the standby.
func TestPreviousOwnerIsNotCopiedAgain(t *testing.T) {
	for name, tc := range map[string]struct {
		target string
		absent bool
	}{
		"the standby is in the new owner's zone": {"bb", false},
		"the standby is absent":                  {"ca", true},
	} {
		t.Run(name, func(t *testing.T) {
			k := &ruled{keepers: newKeepers(t, 1, 1, "aa", "ba")}
			k.pinAll("aa")
			k.add(tc.target)
			k.passes(1)
			if tc.absent {
				k.kill("ba")
			}
			target := sharding.NodeID(tc.target)
			k.do(request(k.handOver(target), diskOf(target), diskOf("ba")))
			require.True(t, k.shards()[0].Copies.Has(diskOf("aa")))
			k.settle()
			assert.ElementsMatch(t, []sharding.Incarnation{diskOf(target), diskOf("aa")}, k.shards()[0].Copies.Set)
		})
	}
}

// The owner of an idle shard evicts a lost replica late. Its replacement will change the balance.
func TestStandbysAreNotBalancedWhileOneIsAbsent(t *testing.T) {
	k := &ruled{keepers: newKeepers(t, 30, 1, "a", "b", "c")}
	for i := range k.shards() {
		require.Empty(t, k.ask(PinShard{Type: "t", Shard: sharding.ShardID(i), Node: "a"}).Err)
	}
	k.passes(6)
	require.Positive(t, k.standbyCounts()["c"])
	k.kill("c")
	k.add("d")
	k.passes(40)
	assert.Zero(t, k.standbyCounts()["d"])

	k.restart("c", "eu")
	k.passes(40)
	assert.Positive(t, k.standbyCounts()["d"])
}
