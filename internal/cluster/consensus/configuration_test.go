package consensus

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// A change that was planned for a configuration that is no more is refused, as after another leader's: a server that
// was made a voter meanwhile would lose its vote, or one that was removed would be back. That holds for a server too
// that has its configuration from a snapshot.
func TestChangeIsTiedToItsConfiguration(t *testing.T) {
	bubble.Test(t, testChangeIsTiedToItsConfiguration)
}

func testChangeIsTiedToItsConfiguration(t *testing.T) {
	servers := threeVoters(t, func(_ int, c Config) Config {
		c.Heartbeat = calm
		return c
	})
	leader := servers[0]
	done, err := leader.lockConfiguration(t.Context())
	require.NoError(t, err)
	configured, known, index, err := leader.readMembership()
	done()
	require.NoError(t, err)
	require.Len(t, configured, 3)
	require.NotZero(t, index)

	require.NoError(t, leader.Remove(t.Context(), servers[2].id))
	plan := change{addVoter, servers[2].id, servers[2].addr}
	require.ErrorIs(t, leader.Plane.change(t.Context(), plan, index), errOutdated)
	ids, err := leader.VoterIDs()
	require.NoError(t, err)
	assert.Len(t, ids, 2, "a plan for another configuration was carried out")

	require.NoError(t, leader.raft.Snapshot().Error())
	for _, s := range servers {
		require.NoError(t, s.Close())
	}
	start(t, leader)
	configured, index = leader.configured.read()
	assert.Len(t, configured, 2, "the snapshot's")
	assert.NotZero(t, index)
	start(t, servers[1])
	eventually(t, "somebody leads", func() bool { return leaderOf(servers[:2]) != nil })
	next := leaderOf(servers[:2])
	next.SetKnown(known)
	eventually(t, "the third one votes again", func() bool {
		v, err := next.VoterIDs()
		return err == nil && len(v) == 3
	})
	require.NoError(t, servers[0].Close())
	require.NoError(t, servers[1].Close())
}

// A new leader has its predecessor's last change in its log before it has applied it. Until then it must not say that
// a server has no vote, or is not in the configuration.
func TestNothingIsJudgedByAnOldConfiguration(t *testing.T) {
	bubble.Test(t, testNothingIsJudgedByAnOldConfiguration)
}

func testNothingIsJudgedByAnOldConfiguration(t *testing.T) {
	servers := threeVoters(t, func(_ int, c Config) Config {
		c.Heartbeat = calm
		return c
	})
	leader, last := servers[0], servers[2].id
	done, err := leader.lockConfiguration(t.Context())
	require.NoError(t, err)
	configured, index := leader.configured.read()
	leader.configured.mu.Lock()
	leader.configured.index = index - 1
	leader.configured.servers = slices.DeleteFunc(slices.Clone(configured),
		func(s raftServer) bool { return s.ID == last })
	leader.configured.mu.Unlock()
	done()

	ctx, cancel := context.WithTimeout(t.Context(), 3*relieveEvery)
	defer cancel()
	assert.ErrorIs(t, leader.Relieve(ctx, last), context.DeadlineExceeded)
	assert.ErrorIs(t, leader.Remove(t.Context(), last), ErrNotLeading)

	leader.configured.note(index, leader.raft.GetConfiguration().Configuration())
	assert.NoError(t, leader.Relieve(t.Context(), last))
	assert.NoError(t, leader.Remove(t.Context(), last))
	for _, s := range servers {
		require.NoError(t, s.Close())
	}
}
