package node

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

func (m *member) condition(name string) spec.Condition {
	for _, c := range m.admin.Ready().Conditions {
		if c.Name == name {
			return c
		}
	}
	return spec.Condition{}
}

// Without a majority of the voters nobody leads, and a node says so everywhere: it is not ready, it names no leader,
// and what is asked of it ends in Unavailable, since it was surely not begun.
func TestQuorumLost(t *testing.T) { bubble.Test(t, testQuorumLost) }

func testQuorumLost(t *testing.T) {
	f := newFleet(t)
	f.hasty()
	for _, n := range []string{"a", "b", "c"} {
		f.start(f.config(n))
	}
	f.settled()
	a := f.all()[0]
	require.Eventually(t, func() bool {
		v, err := f.leader().raft.VoterIDs()
		return err == nil && len(v) == 3
	}, patience, poll)
	for s := range numShards {
		a.add(t, accountOn(sharding.ShardID(s)), 1)
	}
	var mine sharding.ShardID
	require.Eventually(t, func() bool {
		for s := range sharding.ShardID(numShards) {
			if a.home(s).Owner == a.self {
				mine = s
				return true
			}
		}
		a.admin.MoveShard(t.Context(), "ledger", 0, a.self.Node)
		return false
	}, patience, 100*time.Millisecond)

	for _, m := range f.all() { // nobody reaches anybody
		m.faults.Partition(transport.Where{})
	}
	require.Eventually(t, func() bool { return !a.condition("leader").OK && !a.condition("lease").OK }, patience, poll)
	assert.False(t, a.admin.Ready().Ready)
	assert.Contains(t, a.condition("leader").Why, "is a majority of the voters up?")
	assert.Contains(t, a.condition("lease").Why, "suspended")
	_, err := a.admin.Leader(t.Context())
	p, ok := errors.AsType[*problem.Error](err)
	require.True(t, ok, "a leader that nobody has heard from is named")
	assert.Equal(t, problem.Unavailable, p.Kind)
	shards, err := listShards(t.Context(), a.Node, "ledger")
	require.NoError(t, err)
	require.Len(t, shards.Warnings, 1, "a node that is cut off shows its map as if it were today's")
	assert.Contains(t, shards.Warnings[0], "This is the node's last known state")
	members, err := a.admin.Members(t.Context())
	require.NoError(t, err)
	assert.Equal(t, shards.Warnings, members.Warnings)
	for _, m := range members.Members {
		assert.False(t, m.Leader)
	}
	assert.Contains(t, a.refused(t, entry{Account: accountOn(mine), Amount: 1}), "is a majority of the voters up?")
	// Once no election can be on its way, it is not waited for either.
	require.Eventually(t, func() bool { p := a.data.Authority(); return a.data.Now() > p.Heard.Add(2*p.Timeout) },
		patience, poll)
	began := time.Now()
	_, err = a.region().Ask(t.Context(), entry{Account: accountOn(mine), Amount: 1})
	require.ErrorIs(t, err, sharding.ErrUnavailable)
	assert.Less(t, time.Since(began), 15*time.Second)

	for _, m := range f.all() {
		m.faults.Heal()
	}
	f.settled()
	_, err = a.admin.Leader(t.Context())
	require.NoError(t, err)
	shards, err = listShards(t.Context(), a.Node, "ledger")
	require.NoError(t, err)
	assert.Empty(t, shards.Warnings)
	a.add(t, accountOn(mine), 1)
}

// The last voter that is left says why nothing goes any more, once, and what it will mean.
func TestNoQuorumIsTold(t *testing.T) { bubble.Test(t, testNoQuorumIsTold) }

func testNoQuorumIsTold(t *testing.T) {
	f := newFleet(t)
	f.hasty()
	for _, n := range []string{"a", "b", "c"} {
		f.start(f.config(n))
	}
	f.settled()
	require.Eventually(t, func() bool {
		v, err := f.leader().raft.VoterIDs()
		return err == nil && len(v) == 3
	}, patience, poll)
	a := f.all()[0]
	for _, m := range f.all()[1:] {
		require.NoError(t, f.stop(m))
	}
	require.Eventually(t, func() bool { return a.log.contains("no quorum: 1 of 3 voters can be reached") },
		patience, poll)
	assert.Len(t, a.log.lines("no quorum"), 1)
}

// A server without a vote, as one that was taken out and is started again with the log that it has, says what it waits
// for where there is no leader to take it in.
func TestServerWithoutAVoteSaysSo(t *testing.T) { bubble.Test(t, testServerWithoutAVoteSaysSo) }

func testServerWithoutAVoteSaysSo(t *testing.T) {
	f := newFleet(t)
	leader, b, c := threeVoters(f)
	require.NoError(t, b.admin.Leave(t.Context()))
	f.left(b)
	require.NoError(t, f.stop(c))
	require.NoError(t, f.stop(leader))
	again := f.start(b.cfg)
	require.True(t, again.raft.HasState())
	require.Eventually(t, func() bool {
		return again.log.contains("this node's raft server is not a voter, so it cannot restore the quorum")
	}, patience, poll)
	assert.True(t, again.log.contains("restart the voters that are down"))
}
