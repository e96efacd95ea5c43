package consensus

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

func calmly(_ int, c Config) Config { c.Heartbeat = calm; return c }

// commitOnAll commits an entry, waits until all servers have applied it, and returns the leader.
func (c *committer) commitOnAll(servers ...*server) *server {
	c.t.Helper()
	leader := c.commit(1, servers...)
	for _, s := range servers {
		eventually(c.t, "all have the log", func() bool { return c.on(s) })
	}
	return leader
}

func voterCount(s *server) int {
	voters, _ := s.VoterIDs()
	return len(voters)
}

// Four servers vote, as during the move of a vote. The leader can reach only the one whose vote it takes, and dies.
func TestLeaderDiesWhileItTakesAVote(t *testing.T) {
	for name, op := range map[string]changeOp{"remove": removeServer, "demote": demoteVoter} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { testLeaderDiesWhileItTakesAVote(t, op) })
		})
	}
}

func testLeaderDiesWhileItTakesAVote(t *testing.T, op changeOp) {
	old := threeVoters(t, calmly)
	tell(nil, old...) // the leader changes nothing by itself
	fourth := &server{id: sharding.Incarnation{4}, dir: t.TempDir(), change: old[0].change}
	start(t, fourth)
	c := &committer{t: t}
	leader := c.commitOnAll(old...)
	done, err := leader.lockConfiguration(t.Context())
	require.NoError(t, err)
	require.NoError(t, leader.Plane.change(t.Context(), change{addVoter, fourth.id, fourth.addr}, 0))
	c.commitOnAll(append(slices.Clone(old), fourth)...)

	others := without(old, leader)
	closeAll(t, others)
	require.ErrorIs(t, leader.Plane.change(t.Context(), change{Op: op, ID: fourth.id}, 0), ErrInDoubt)
	done()
	require.NoError(t, leader.Close())
	for _, s := range others {
		start(t, s)
	}
	live := append(others, fourth)
	eventually(t, "three of four voters elect a leader", func() bool { return leaderOf(live) != nil })
	closeAll(t, live)
}

// A server learns that it has been removed, once that is committed.
func TestRemovedServerGetsItsRemoval(t *testing.T) { bubble.Test(t, testRemovedServerGetsItsRemoval) }

func testRemovedServerGetsItsRemoval(t *testing.T) {
	servers := threeVoters(t, calmly)
	c := &committer{t: t}
	leader := c.commitOnAll(servers...)
	removed, known := without(servers, leader)[0], knownAs(servers...)
	known[slices.Index(servers, removed)].Leaving = true
	tell(known, servers...)
	require.NoError(t, leader.Remove(t.Context(), removed.id))
	eventually(t, "it has the new configuration", func() bool { return voterCount(removed) == 2 })
	closeAll(t, servers)
}

// A leader that leaves cannot hand over, because the others have just stopped, or are about to. One of them returns.
func TestLeaderDoesNotRemoveItself(t *testing.T) {
	for name, ending := range map[string]bool{"stopped": false, "ending": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { testLeaderDoesNotRemoveItself(t, ending) })
		})
	}
}

func testLeaderDoesNotRemoveItself(t *testing.T, ending bool) {
	servers := threeVoters(t, calmly)
	c := &committer{t: t}
	leader := c.commitOnAll(servers...)
	others, known := without(servers, leader), knownAs(servers...)
	for i := range known {
		known[i].Ending = ending && known[i].ID != leader.id
	}
	tell(known, leader)
	closeAll(t, others)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err := leader.Remove(ctx, leader.id)
	require.ErrorIs(t, err, ErrNotLeading)
	assert.NotErrorIs(t, err, ErrInDoubt)

	start(t, others[0])
	c.commitOnAll(leader, others[0])
	closeAll(t, []*server{leader, others[0]})
}

// The leader's disk hangs before a change of the voters, or just when it appends the configuration. Only in the latter
// case does its node end. In both, it has the old configuration afterwards.
func TestUnwrittenConfiguration(t *testing.T) {
	for name, exits := range map[string]bool{"before": false, "during": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { testUnwrittenConfiguration(t, exits) })
		})
	}
}

func testUnwrittenConfiguration(t *testing.T, exits bool) {
	var writes [3]atomic.Int32 // until one hangs
	fatal := make(chan error, 1)
	servers := threeVoters(t, func(i int, c Config) Config {
		c.Heartbeat, c.diskTimeout, c.Fatal = calm, 3*time.Second, func(err error) { fatal <- err }
		c.BeforeWrite = func() {
			if writes[i].Add(-1) == 0 {
				<-time.After(5 * time.Second)
			}
		}
		return c
	})
	c := &committer{t: t}
	leader := c.commitOnAll(servers...)
	others := without(servers, leader)
	writes[slices.Index(servers, leader)].Store(map[bool]int32{false: 1, true: 2}[exits])
	require.Error(t, leader.Remove(t.Context(), others[0].id))
	if exits {
		require.Len(t, fatal, 1)
		assert.ErrorContains(t, <-fatal, "start the node again")
		c.commitOnAll(others...)
		require.NoError(t, leader.Close())
		start(t, leader)
	}
	<-time.After(time.Minute)
	c.commitOnAll(servers...)
	assert.Empty(t, fatal)
	assert.Equal(t, 3, voterCount(leader))
	closeAll(t, servers)
}

// A removal that ends during the empty entry has not been proposed, so its outcome is known.
func TestUnproposedChangeIsNotInDoubt(t *testing.T) { bubble.Test(t, testUnproposedChangeIsNotInDoubt) }

func testUnproposedChangeIsNotInDoubt(t *testing.T) {
	var hangs [3]atomic.Bool
	servers := threeVoters(t, func(i int, c Config) Config {
		c.BeforeWrite = func() {
			if hangs[i].Swap(false) {
				<-time.After(2 * time.Second)
			}
		}
		return calmly(i, c)
	})
	c := &committer{t: t}
	leader := c.commitOnAll(servers...)
	hangs[slices.Index(servers, leader)].Store(true)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	err := leader.Remove(ctx, without(servers, leader)[0].id)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	assert.NotErrorIs(t, err, ErrInDoubt)
	assert.Equal(t, 3, voterCount(c.commitOnAll(servers...)))
	closeAll(t, servers)
}

// The first choice of a leader that leaves has just died, with the whole log. The leader takes the next one.
func TestLeaderSkipsADeadSuccessor(t *testing.T) { bubble.Test(t, testLeaderSkipsADeadSuccessor) }

func testLeaderSkipsADeadSuccessor(t *testing.T) {
	var dead atomic.Pointer[server]
	servers := threeVoters(t, func(i int, c Config) Config {
		c.Answers = func(_ context.Context, s Server, _ uint64) bool {
			return dead.Load() == nil || s.ID != dead.Load().id
		}
		return calmly(i, c)
	})
	for _, id := range []sharding.Incarnation{{4}, {5}} {
		s := &server{id: id, dir: t.TempDir(), change: servers[0].change}
		start(t, s)
		servers = append(servers, s)
	}
	tell(knownAs(servers...), servers...)
	eventually(t, "five voters", func() bool { return voterCount(servers[0]) == 5 })
	leader := (&committer{t: t}).commitOnAll(servers...)
	configured, _ := leader.configured.read()
	first := stayingVoters(configured, knownAs(servers...), leader.id)[0].ID
	dead.Store(servers[slices.IndexFunc(servers, func(s *server) bool { return s.id == first })])
	require.NoError(t, dead.Load().Close())

	require.ErrorIs(t, leader.Remove(t.Context(), leader.id), ErrNotLeading)
	live := without(servers, dead.Load())
	eventually(t, "another one leads", func() bool { return leaderOf(without(live, leader)) != nil })
	closeAll(t, live)
}
