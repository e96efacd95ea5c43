package events

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// follower applies entries as a server that never leads.
type follower struct {
	*Narrator
	t      *testing.T
	leader string
	term   uint64
	read   ID
}

func member(name string) sharding.Member {
	return sharding.Member{Node: sharding.NodeID(name), Incarnation: sharding.Incarnation{name[0]}}
}

func newFollower(t *testing.T) *follower {
	return &follower{Narrator: Narrate(coordinator.New(coordinator.Config{}), &History{}), t: t, leader: "a", term: 1}
}

// threeNodes gives a cluster in which node a has the first shards.
func threeNodes(t *testing.T, persistence string, shards int) *follower {
	f := newFollower(t)
	f.apply(protocol.Entry{Kind: protocol.KindCreateCluster, CreateCluster: &protocol.CreateCluster{
		ClusterID: sharding.Incarnation{7}, Label: "test", Settings: protocol.Settings{LeaseTTL: 5000}, Version: 3,
	}})
	for _, name := range []string{"a", "b", "c"} {
		f.register(name, persistence)
	}
	f.apply(protocol.Entry{Kind: protocol.KindSetStrategy, SetStrategy: &protocol.SetStrategy{
		Type: "cart", Spec: protocol.StrategySpec{Digest: [32]byte{1}, Source: "dir/mine.wasm", MaxFailures: 1},
	}})
	f.home(protocol.CauseEager, 0, shards, "a")
	f.news()
	return f
}

func (f *follower) apply(e protocol.Entry) {
	f.t.Helper()
	e.Term, e.Command.Client = f.term, member(f.leader).Incarnation
	f.Step(0, coordinator.Committed{Index: f.State().Index() + 1, Term: f.term, Entry: &e})
	require.Empty(f.t, f.LastResult().Detail)
}

func (f *follower) register(name, persistence string) {
	f.apply(protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
		Member:  member(name),
		Info:    protocol.NodeInfo{MinWire: 1, MaxWire: 3, Store: member(name).Incarnation},
		Regions: []protocol.RegionInfo{{Type: "cart", NumShards: 1000, Hosts: true, Persistence: persistence}},
	}})
}

func decided(cause protocol.Cause) protocol.Decision {
	return protocol.Decision{Digest: [32]byte{1}, Record: [32]byte{2}, Seq: 1, Cause: cause, Verdict: "ok"}
}

func (f *follower) home(cause protocol.Cause, epoch sharding.Epoch, shards int, on ...string) {
	homes := &protocol.AssignHomes{Type: "cart", Decision: decided(cause)}
	for i := range shards {
		home := protocol.Home{Shard: sharding.ShardID(i), Epoch: epoch, Owner: member(on[i%len(on)]), Reason: "room"}
		homes.Homes = append(homes.Homes, home)
	}
	f.apply(protocol.Entry{Kind: protocol.KindAssignHomes, AssignHomes: homes})
}

func (f *follower) lose(name string) {
	gone := &protocol.Deregister{Member: member(name), Cause: protocol.CauseLapsed}
	f.apply(protocol.Entry{Kind: protocol.KindDeregister, Deregister: gone})
}

func (f *follower) planTwoMoves() {
	plan := &protocol.PlanMoves{Type: "cart", Decision: decided(protocol.CauseRebalance)}
	for shard := range sharding.ShardID(2) {
		plan.Moves = append(plan.Moves, protocol.Move{Shard: shard, From: member("a"), Epoch: 1, Target: member("b")})
	}
	f.apply(protocol.Entry{Kind: protocol.KindPlanMoves, PlanMoves: plan})
}

func (f *follower) complete(shard sharding.ShardID) {
	done := &protocol.CompleteHandOff{Type: "cart", Shard: shard, Epoch: 1, From: member("a")}
	f.apply(protocol.Entry{Kind: protocol.KindCompleteHandOff, CompleteHandOff: done})
}

func (f *follower) Events(_ context.Context, after ID) (Page, error) {
	return f.history.After(after), nil
}

// news gives the texts of the events since the last call.
func (f *follower) news() (texts []string) {
	for more := true; more; {
		page := f.history.After(f.read)
		for _, e := range page.Events {
			f.read, texts = e.ID, append(texts, e.Text)
		}
		more = page.More
	}
	return texts
}

func TestDecisionsNameTheirSource(t *testing.T) {
	f := threeNodes(t, "", 3)
	f.planTwoMoves()
	f.apply(protocol.Entry{Kind: protocol.KindPlanMoves, PlanMoves: &protocol.PlanMoves{
		Type: "cart", Decision: protocol.Decision{Cause: protocol.CauseOperator},
		Moves: []protocol.Move{{Shard: 2, From: member("a"), Epoch: 1, Target: member("c"), Reason: "pinned"}},
	}})
	found, err := Decided(t.Context(), f, "cart", 3)
	require.NoError(t, err)
	require.Len(t, found.Decisions, 3)
	for i, want := range []string{"pin", "rebalance", "allocation"} {
		assert.Equal(t, want, found.Decisions[i].Decision.Source)
	}
	assert.Equal(t, protocol.CauseOperator, found.Decisions[0].Decision.Cause)
	assert.Contains(t, found.Decisions[0].Why, "pin")
}

func TestAFollowerTellsOfTheLeadersEnd(t *testing.T) {
	f := threeNodes(t, "", 301)
	f.leader, f.term = "b", 2
	f.register("c", "") // once more, with the new leader
	f.lose("a")
	f.home(protocol.CauseMembership, 1, 301, "c", "b")
	assert.Equal(t, []string{
		"Node b is the leader now.",
		"Node a was lost.",
		"301 shards of cart were deallocated from a.",
		"301 shards of cart were reallocated from a to b and c.",
	}, f.news())

	found, err := Decided(t.Context(), f, "cart", 1)
	require.NoError(t, err)
	assert.False(t, found.Complete)
	e := found.Decisions[0]
	assert.Equal(t, "The previous owner is no longer available. Strategy mine.wasm made the decision.", e.Why)
	assert.Equal(t, []Flow{{"a", "b", 150}, {"a", "c", 151}}, e.Flows)
	assert.Len(t, e.Shards, mostListed)
	assert.Equal(t, Step{Shard: 1, From: "a", To: "b", Reason: "room"}, e.Shards[1])
	assert.Equal(t, []Share{{"b", 0}, {"c", 0}}, e.Decision.Before)
	assert.EqualValues(t, "b", e.Decision.Leader)
	assert.Contains(t, e.Decision.Record, "sha256:02")
}

func TestOnlyANodeThatHasDrainedToTheEndIsNotLost(t *testing.T) {
	f := threeNodes(t, "", 1)
	for name, want := range map[string]string{"a": "Node a was lost.", "b": "Node b has left."} {
		drain := &protocol.SetDrain{Member: member(name), On: true}
		f.apply(protocol.Entry{Kind: protocol.KindSetDrain, SetDrain: drain})
		f.lose(name)
		assert.Contains(t, f.news(), want)
	}
}

func TestShardsWithStateWaitAndReturn(t *testing.T) {
	f := threeNodes(t, protocol.PersistEmbedded, 2)
	f.lose("a")
	assert.Equal(t, []string{"Node a was lost.", "2 shards of cart are waiting for a."}, f.news())
	f.register("a", protocol.PersistEmbedded)
	assert.Equal(t, []string{"Node a has joined.", "2 shards of cart were allocated to a."}, f.news())
}

func TestMovesOfAPlanEndInOneEvent(t *testing.T) {
	f := threeNodes(t, "", 3)
	f.planTwoMoves()
	f.complete(0)
	assert.Equal(t, []string{"2 shards of cart are moving from a to b."}, f.news())
	f.complete(1)
	assert.Equal(t, []string{"2 shards of cart moved from a to b."}, f.news())
	assert.Equal(t, []Share{{"a", 1}, {"b", 2}, {"c", 0}}, f.types["cart"].shares(f.members))
}

func TestAMoveThatIsCutShortHasNotArrived(t *testing.T) {
	f := threeNodes(t, "", 2)
	f.planTwoMoves()
	f.complete(0)
	f.lose("a")
	want := []string{"Shard 0 of cart moved from a to b.", "Shard 1 of cart was deallocated from a."}
	assert.Equal(t, want, f.news()[2:])
	assert.Empty(t, f.types["cart"].plans)
}

func TestAMoveOfStateIsGivenUp(t *testing.T) {
	f := threeNodes(t, protocol.PersistEmbedded, 2)
	f.planTwoMoves()
	abort := &protocol.AbortMove{Type: "cart", Shard: 1, Task: f.State().Index()}
	f.apply(protocol.Entry{Kind: protocol.KindAbortMove, AbortMove: abort})
	assert.Equal(t, []string{"2 shards of cart are moving from a to b.", "Shard 1 of cart is staying on a."}, f.news())
}

func TestTheLastFailureNamesTheStrategyThatFailed(t *testing.T) {
	f := threeNodes(t, "", 1)
	outcome := &protocol.StrategyOutcome{Type: "cart", Seq: 1, Failure: "trap"}
	f.apply(protocol.Entry{Kind: protocol.KindStrategyOutcome, StrategyOutcome: outcome})
	assert.Equal(t, []string{
		"Strategy mine.wasm failed to make a decision for cart.",
		"Type cart now uses strategy builtin:hash.",
	}, f.news())
}

func TestAfterASnapshotComeAGapAndTheSameEvents(t *testing.T) {
	f, late := threeNodes(t, "", 3), newFollower(t)
	f.planTwoMoves()
	f.news()
	snapshot, err := f.Snapshot()
	require.NoError(t, err)
	require.NoError(t, late.Restore(snapshot))
	assert.Equal(t, []string{"Events may be missing here."}, late.news())

	for _, each := range []*follower{f, late} {
		each.complete(0)
		each.complete(1)
		each.lose("b")
		each.home(protocol.CauseMembership, 2, 2, "c")
	}
	assert.Equal(t, f.history.After(f.read), late.history.After(late.read))
	assert.Len(t, late.news(), 4)
}

func TestTheHistoryIsBoundedAndSaysSo(t *testing.T) {
	f := threeNodes(t, "", 1)
	assert.Equal(t, ClusterFounded, f.history.After(ID{}).Events[0].Kind)
	foreign := f.history.After(ID{Cluster: 9, Index: 1 << 40}).Events
	assert.Contains(t, foreign[0].Why, "another cluster")
	assert.Equal(t, ClusterFounded, foreign[1].Kind)

	for i := range 10_000 {
		f.apply(protocol.Entry{Kind: protocol.KindSetPaused, SetPaused: &protocol.SetPaused{On: i%2 == 0}})
	}
	news := f.news()
	assert.Equal(t, "Events may be missing here.", news[0])
	assert.InDelta(t, 3700, len(news), 300)
	assert.Equal(t, f.State().Index(), f.read.Index)
	assert.Empty(t, f.news())
}

func TestEntriesOfAnIdleClusterAllocateNothing(t *testing.T) {
	f := threeNodes(t, "", 1)
	e := &protocol.Entry{Kind: protocol.KindGrantLeases, Term: 1, GrantLeases: &protocol.GrantLeases{}}
	assert.Zero(t, testing.AllocsPerRun(10, func() { f.tellEntry(e, coordinator.Result{}) }))
	assert.Empty(t, f.news())
}

func FuzzParseID(f *testing.F) {
	for _, seed := range []string{"5f3a09c1-339-0", "1-2-3", "5f3a09c1-339-0 ", "-"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if id, err := ParseID(text); err == nil && text != "" {
			assert.Equal(t, text, id.String())
		}
	})
}
