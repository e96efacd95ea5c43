package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// threeVoters starts the nodes a, b and c, and tells who leads.
func threeVoters(f *fleet) (leader, follower, third *member) {
	f.t.Helper()
	for _, n := range []string{"a", "b", "c"} {
		f.start(f.config(n))
	}
	f.settled()
	leader = f.leader()
	for _, m := range f.all() {
		awaitVoters(f, m, 3) // each has to know that it votes itself
	}
	require.Eventually(f.t, func() (all bool) {
		leader.raft.View(func() { all = len(leader.raft.Machine.State().Servers()) == 3 })
		return all
	}, patience, poll)
	for _, m := range f.all() {
		switch {
		case m == leader:
		case follower == nil:
			follower = m
		default:
			third = m
		}
	}
	return leader, follower, third
}

func awaitVoters(f *fleet, at *member, want int) {
	f.t.Helper()
	require.Eventually(f.t, func() bool {
		v, err := at.raft.VoterIDs()
		return err == nil && len(v) == want
	}, patience, poll, "%d voters", want)
}

func refusedLeave(t *testing.T, m *member) *problem.Error {
	t.Helper()
	var p *problem.Error
	require.ErrorAs(t, m.admin.Leave(t.Context()), &p)
	assert.Equal(t, problem.Conflict, p.Kind, p.Detail)
	return p
}

// left waits until a node that leaves has ended, in order.
func (f *fleet) left(m *member) {
	t := f.t
	t.Helper()
	select {
	case <-m.done:
	case <-time.After(patience):
		t.Fatalf("%s does not end:\n%s", m.cfg.Name, m.log.tail())
	}
	require.NoError(t, f.stop(m))
}

// With a voter dead neither of the others may leave: one of two voters is no majority, and nobody could take the dead
// one out then. The refusal says what to do first, changes nothing, and after that the leave is carried out: the
// leader's too.
func TestLeaveKeepsTheQuorum(t *testing.T) { bubble.Test(t, testLeaveKeepsTheQuorum) }

func testLeaveKeepsTheQuorum(t *testing.T) {
	f := newFleet(t)
	leader, follower, dead := threeVoters(f)
	name := dead.cfg.Name
	require.NoError(t, f.stop(dead))
	require.Eventually(t, func() bool { return !leader.peers.IsUp(dead.self) }, patience, poll)
	for _, m := range []*member{follower, leader} {
		p := refusedLeave(t, m)
		assert.Contains(t, p.Detail, "only 1 of 2 voters")
		assert.Contains(t, p.Detail, name)
		assert.Contains(t, p.Hint, "drover cluster forget "+name)
		awaitVoters(f, leader, 3)
	}
	if f.leader() == follower { // on a busy machine one is elected now and then, after a silence
		assert.True(
			t,
			follower.log.contains("heartbeat timeout reached"),
			"leadership moved for a leave that was refused",
		)
		leader, follower = follower, leader
	}
	follower.add(t, "still", 1)

	require.Eventually(t, func() bool { return follower.admin.Forget(t.Context(), sharding.NodeID(name)) == nil },
		patience, poll)
	require.Eventually(t, func() bool { return leader.admin.Leave(t.Context()) == nil }, patience, poll,
		"of two one votes, and the other one has to be ready to")
	f.left(leader)
	require.Eventually(t, follower.raft.Leads, patience, poll)
	awaitVoters(f, follower, 1)
	follower.add(t, "still", 1)
	var known int
	follower.raft.View(func() { known = len(follower.raft.Machine.State().Servers()) })
	assert.Equal(t, 1, known, "who left is still noted as a server")

	require.NoError(t, follower.admin.Leave(t.Context()), "the last node of all may end")
	f.left(follower)
}

// Gossip takes seconds to find out that a node has died. Meanwhile it must not count as one that makes up a majority.
func TestSilentVoterCountsAsDead(t *testing.T) { bubble.Test(t, testSilentVoterCountsAsDead) }

func testSilentVoterCountsAsDead(t *testing.T) {
	f := newFleet(t)
	leader, follower, silent := threeVoters(f)
	silent.faults.Partition(transport.Where{})
	require.True(t, leader.peers.IsUp(silent.self))
	p := refusedLeave(t, follower)
	assert.Contains(t, p.Detail, "unreachable: "+silent.cfg.Name)
	v, err := leader.raft.VoterIDs()
	require.NoError(t, err)
	assert.Len(t, v, 3)
	silent.faults.Heal()
	require.Eventually(t, func() bool { return follower.admin.Leave(t.Context()) == nil }, patience, poll)
	f.left(follower)
	leader.add(t, "still", 1)
}

// Of two coordinators one votes. It may leave once the other votes in its place; without another it stays.
func TestTheOnlyVoterLeaves(t *testing.T) { bubble.Test(t, testTheOnlyVoterLeaves) }

func testTheOnlyVoterLeaves(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	w := f.config("w")
	w.Roles = []string{"worker"}
	f.start(w)
	f.settled()
	p := refusedLeave(t, a)
	assert.Contains(t, p.Detail, "only voter")
	assert.Contains(t, p.Hint, "role coordinator")

	b := f.start(f.config("b"))
	f.settled()
	require.Eventually(t, func() bool { return a.admin.Leave(t.Context()) == nil }, patience, poll,
		"once b is ready to vote")
	f.left(a)
	require.Eventually(t, b.raft.Leads, patience, poll)
	awaitVoters(f, b, 1)
	b.add(t, "still", 1)
}
