package node

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// A leader that loses the others while a request is on its way through the log cannot know what comes of it: the next
// leader, often itself, commits it all the same. Nobody is told that it surely was not done. What may be done twice
// the node asks again until a leader answers, whichever node was asked.
func TestRequestsInDoubt(t *testing.T) { bubble.Test(t, testRequestsInDoubt) }

func testRequestsInDoubt(t *testing.T) {
	f := newFleet(t)
	f.leaderPatience = patience
	leader, b, c := threeVoters(f)
	b.add(t, accountOn(0), 1)
	var moved error
	// On a busy machine the leader may notice that it is alone before the move reaches it. Then the next one does it.
	for try := 0; moved == nil && try < 5; try++ {
		target := b
		if b.home(0).Owner == b.self {
			target = c
		}
		for _, m := range f.all() { // raft alone is cut: all are asked, and answer
			m.faults.Partition(transport.Where{Class: transport.Raft})
		}
		// Each gets into the log of a leader that does not know yet that it is alone.
		var paused, set error
		var work sync.WaitGroup
		work.Go(func() { moved = b.admin.MoveShard(t.Context(), "ledger", 0, target.self.Node) })
		work.Go(func() { paused = leader.admin.Pause(t.Context(), true) })
		work.Go(func() { set = c.admin.PinShard(t.Context(), "ledger", 1, b.self.Node) })
		require.Eventually(t, func() bool { return !leader.raft.Leads() }, patience, poll)
		for _, m := range f.all() {
			m.faults.Heal()
		}
		work.Wait()
		require.NoError(t, paused)
		require.NoError(t, set)
		if moved == nil {
			require.Eventually(t, func() bool { return b.home(0).Owner == target.self }, patience, poll)
			leader = f.leader()
		}
	}
	var p *problem.Error
	require.ErrorAs(t, moved, &p)
	assert.Equal(t, problem.UnknownOutcome, p.Kind, "%v", moved)
	assert.Contains(t, p.Hint, "drover shard explain ledger 0")
	require.Eventually(t, func() bool { // a follower applies the entry after the leader has replied
		members, err := c.admin.Members(t.Context())
		return err == nil && members.Paused
	}, patience, poll)
}

// While leadership is handed over the one who has it refuses what it is asked for, and so does one that has just lost
// it. Such a request waits for the next leader, whichever node was asked.
func TestRequestsOutlastAHandover(t *testing.T) { bubble.Test(t, testRequestsOutlastAHandover) }

func testRequestsOutlastAHandover(t *testing.T) {
	f := newFleet(t)
	f.leaderPatience = patience
	threeVoters(f)
	var handovers sync.WaitGroup
	for i := range 12 {
		leader := f.leader()
		// It may fail: then it goes on leading.
		handovers.Go(func() { _ = leader.raft.TransferLeadership(t.Context()) })
		for j, m := range f.all() {
			assert.NoError(t, m.admin.Pause(t.Context(), (i+j)%2 == 0))
		}
	}
	handovers.Wait()
}

// Where no leader is found again, what was in doubt once stays so.
func TestDoubtOutlastsPatience(t *testing.T) { bubble.Test(t, testDoubtOutlastsPatience) }

func testDoubtOutlastsPatience(t *testing.T) {
	f := newFleet(t)
	f.leaderPatience = 10 * time.Second
	leader, _, _ := threeVoters(f)
	for _, m := range f.all() {
		m.faults.Partition(transport.Where{Class: transport.Raft})
	}
	err := leader.admin.Pause(t.Context(), true)
	var p *problem.Error
	require.ErrorAs(t, err, &p)
	assert.Equal(t, problem.UnknownOutcome, p.Kind, "%v", err)
	assert.Contains(t, p.Hint, "drover cluster members")

	// What is asked now never gets into a log: it surely is not done.
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	err = leader.admin.Pause(ctx, false)
	assert.Equal(t, problem.Unavailable, kindOf(err), "%v", err)
	for _, m := range f.all() {
		m.faults.Heal()
	}
}

// A change of strategy is never retried, and its hint names the command that shows the result.
func TestPoliciesOfStrategyCalls(t *testing.T) {
	shadow := uint64(1)
	for _, c := range []struct {
		method string
		body   any
		check  string
	}{
		{swap.CallPropose, swap.Proposal{Type: "t"}, "drover strategy list"},
		{swap.CallPropose, swap.Proposal{Type: "t", ShadowExpect: &shadow}, "drover strategy shadow t"},
		{swap.CallChoose, swap.Choice{Op: swap.ChooseRollback, Type: "t"}, "drover strategy list"},
	} {
		body, err := cbor.Marshal(c.body)
		require.NoError(t, err)
		assert.Equal(t, rpc.Policy{Check: c.check, Slow: true}, swapPolicy(c.method, body), "%s %+v", c.method, c.body)
	}
	assert.Equal(t, rpc.Read, swapPolicy(swap.CallStatus, nil))
}

// Nodes of other releases call these methods by name, so every node must serve all of them.
func TestReleasedMethodsAreServed(t *testing.T) { bubble.Test(t, testReleasedMethodsAreServed) }

func testReleasedMethodsAreServed(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	w := f.config("w")
	w.Roles = []string{"worker"}
	f.start(w)
	f.settled()
	const unknown = "does not know the call"
	for _, m := range f.all() {
		for _, method := range strings.Fields(`raft.ready/1 shards/1 shard/1 explain/1 events/1 load/1 operate/1
			electorate/1 founding/1 former/1 mailboxes/1 upgrade/1 activate/1 settings/1 joins/1 stuck/1
			backup.survey/1 backup.restore/1 backup.shard/1 strategies/1 swap/1 change/1 module.get/1 module.put/1
			signatures.get/1 signatures.put/1 yield/1 readiness/1`) {
			_, err := m.calls.Call(t.Context(), m.self, method, nil)
			assert.NotContains(t, fmt.Sprint(err), unknown, "%s on %s", method, m.self.Node)
		}
	}
	_, err := a.calls.Call(t.Context(), a.self, "nope/1", nil)
	assert.ErrorContains(t, err, unknown)
}
