package node

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/cluster/membership"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/internal/testkit/memnet"
)

// discardable starts nodes with leave_on_shutdown, and writes a document. change may be nil.
func discardable(t *testing.T, count int, change func(*Config)) *fleet {
	f := newFleet(t)
	for i := range count {
		c := f.replicating(fmt.Sprint("n", i))
		c.LeaveOnShutdown = true
		if change != nil {
			change(c)
		}
		f.start(c)
		f.settled()
	}
	first := f.all()[0]
	first.put(t, "first", 10)
	first.awaitStandbys(t, first.cfg.Types[0].Standby)
	awaitVoters(f, first, min(count-1+count%2, 5))
	return f
}

func (m *member) hasDocument(t *testing.T) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		reply, err := m.AskEntity(t.Context(), "kv", "first", []byte("\x01"+`{"get":true}`))
		require.NoError(c, err)
		assert.Contains(c, string(reply), `"version":1`)
	}, patience, poll)
}

// stopTogether signals the nodes, the given time apart, and waits for all.
func (f *fleet) stopTogether(apart time.Duration, nodes ...*member) {
	for _, m := range nodes {
		m.cancel()
		bubble.Sleep(apart)
	}
	for _, m := range nodes {
		err := f.stop(m)
		if err != nil {
			require.ErrorIs(f.t, err, membership.ErrReplicasLeft)
			require.False(f.t, m.log.contains("this node has left the cluster"))
		}
	}
}

func TestScaleInBySignal(t *testing.T) {
	for _, apart := range []time.Duration{0, 700 * time.Millisecond, 15 * time.Second} {
		bubble.Run(t, fmt.Sprint(apart), func(t *testing.T) {
			f := discardable(t, 5, nil)
			gone := f.all()[:3] // the leader, and the owner
			f.stopTogether(apart, gone...)
			for _, m := range gone {
				assert.True(t, m.log.contains("this node has left the cluster"), m.log.tail())
			}
			c := f.replicating("new")
			added := f.start(c)
			f.settled()
			awaitVoters(f, added, 3)
			added.hasDocument(t)
			added.awaitStandbys(t, 2)
			for _, m := range f.all() {
				require.Eventually(t, func() bool { return len(m.peers.Members()) == 3 }, patience, poll,
					"the names that have left are forgotten")
			}
		})
	}
}

// Nodes that are signalled together keep their votes and replicas, so any majority can start again. If the signals are
// further apart, the first nodes leave, and join again.
func TestAllLeaveTogether(t *testing.T) {
	for _, apart := range []time.Duration{0, 300 * time.Millisecond, 1100 * time.Millisecond, 20 * time.Second} {
		bubble.Run(t, fmt.Sprint(apart), func(t *testing.T) {
			f := discardable(t, 3, nil)
			all := f.all()
			f.stopTogether(apart, all...)
			if apart < 500*time.Millisecond {
				all = all[:2]
			}
			for _, m := range all {
				m.cfg.Gossip.Join = nil
				f.start(m.cfg)
			}
			for _, m := range f.all() {
				m.hasDocument(t)
				m.put(t, "second", 10)
			}
		})
	}
}

func TestLeaveAtShutdownKeepsWhatIsNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Config)
		why    string
	}{
		"min_replicas": {func(c *Config) { c.Types[0].MinReplicas = 3 }, "min_replicas"},
		"slow copy": {func(c *Config) {
			c.Types[0].Standby, c.Types[0].MinReplicas, c.Migration.Rate = 0, 1, 1<<10
		}, "were not copied in time"},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			f := discardable(t, 3, c.change)
			owner := f.nodes[string(f.leader().data.Record("kv", 0).Owner.Node)]
			for i := range 20 {
				owner.put(t, fmt.Sprint(i), 10<<10)
			}
			began := time.Now()
			err := f.stop(owner)
			assert.LessOrEqual(t, time.Since(began), owner.cfg.ShutdownTimeout+time.Second)
			require.ErrorIs(t, err, membership.ErrReplicasLeft)
			require.ErrorContains(t, err, c.why)
			bubble.Sleep(time.Minute)
			assert.Len(t, f.leader().peers.Members(), 3, "it is not forgotten")
			owner.cfg.Gossip.Join = nil
			f.start(owner.cfg).hasDocument(t)
		})
	}
}

// The leader and another voter do not hand leadership back and forth until their time is up.
func TestVotersLeaveTogether(t *testing.T) {
	for round := range 6 { // Raft chooses the next leader at random
		bubble.Run(t, fmt.Sprint(round), func(t *testing.T) {
			f := discardable(t, 3, func(c *Config) { c.Types[0].MinReplicas = 1 })
			bubble.Sleep(3 * time.Second)
			all := f.all()
			f.stopTogether(0, all[:2]...)
			assert.Less(t, all[2].raft.Term(), uint64(10))
			awaitVoters(f, all[2], 1)
			all[2].hasDocument(t)
		})
	}
}

// A node that min_replicas needs stops at once, and as a voter.
func TestRefusedLeaveKeepsTheVote(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := discardable(t, 3, func(c *Config) { c.Types[0].MinReplicas, c.ShutdownTimeout = 3, 10*time.Minute })
		all := f.all()
		for i, m := range all {
			began := time.Now()
			assert.Equal(t, i < 2, errors.Is(f.stop(m), membership.ErrReplicasLeft), "the last one stops the cluster")
			assert.Less(t, time.Since(began), 30*time.Second)
		}
		for _, m := range all[:2] {
			m.cfg.Gossip.Join = nil
			f.start(m.cfg)
		}
		awaitVoters(f, f.leader(), 3)
	})
}

// A leave waits until the moves have ended, whenever it looks at them.
func TestLeaveWithoutStandbys(t *testing.T) {
	for round := range 4 {
		bubble.Run(t, fmt.Sprint(round), func(t *testing.T) {
			f := discardable(t, 3, func(c *Config) {
				c.Types[0].Standby, c.Types[0].MinReplicas, c.Migration.Rate = 0, 1, 100<<10
			})
			for i := range 3 + round {
				f.all()[0].put(t, fmt.Sprint(i), 10<<10)
			}
			for range 2 {
				owner := f.nodes[string(f.leader().data.Record("kv", 0).Owner.Node)]
				require.NoError(t, f.stop(owner))
				assert.True(t, owner.log.contains("this node has left the cluster"), owner.log.tail())
			}
			f.all()[0].hasDocument(t)
		})
	}
}

// Voters whose copies outlast the timeout still give up their votes.
func TestSlowLeavesKeepTheQuorum(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := discardable(t, 3, func(c *Config) {
			c.Types[0].Standby, c.Types[0].MinReplicas, c.Migration.Rate = 0, 1, 1<<10
		})
		owner := f.nodes[string(f.leader().data.Record("kv", 0).Owner.Node)]
		for i := range 20 {
			owner.put(t, fmt.Sprint(i), 10<<10)
		}
		others := slices.DeleteFunc(f.all(), func(m *member) bool { return m == owner })
		f.stopTogether(0, owner, others[0])
		assert.ErrorContains(t, owner.err, "were not copied in time")
		require.Eventually(t, others[1].raft.Leads, patience, poll)
	})
}

// The min_replicas of one type does not hold the only replicas of another.
func TestRefusedLeaveMovesTheOtherTypes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := discardable(t, 3, func(c *Config) {
			c.Types[0].MinReplicas = 3
			c.Types = append(c.Types, c.Types[0])
			c.Types[1].Name, c.Types[1].Entity, c.Types[1].Standby, c.Types[1].MinReplicas = "counter", "counter", 0, 1
		})
		require.Equal(t, 1, f.all()[0].adds(t))
		owner := f.nodes[string(f.all()[0].data.Record("counter", 0).Owner.Node)]
		require.ErrorIs(t, f.stop(owner), membership.ErrReplicasLeft)
		assert.ErrorContains(t, owner.err, "min_replicas = 3")
		assert.Equal(t, 2, f.all()[0].adds(t))
	})
}

// The other nodes get their signal just after the leader has seen them stay. It then has no successor, and stops too.
func TestOthersStopWhileTheLeaderLeaves(t *testing.T) {
	bubble.Test(t, testOthersStopWhileTheLeaderLeaves)
}

func testOthersStopWhileTheLeaderLeaves(t *testing.T) {
	f := discardable(t, 3, func(c *Config) { c.Types[0].MinReplicas, c.ShutdownTimeout = 1, 5*time.Minute })
	bubble.Sleep(3 * time.Second)
	leader, all, began := f.leader(), f.all(), time.Now()
	leader.cancel()
	bubble.Sleep(time.Second + time.Millisecond)
	for _, m := range all {
		m.cancel()
	}
	<-leader.done
	assert.Less(t, time.Since(began), 25*time.Second)
	assert.True(t, leader.log.contains("keep its data_dir"), leader.log.tail())
	for _, m := range all {
		assert.NoError(t, f.stop(m))
	}
}

// A node loses its network for a while, and then reaches the others one by one. It neither concludes that they are
// stopping too, nor that too few hosts stay.
func TestLeaveOutlastsAnOutage(t *testing.T) {
	for name, after := range map[string]time.Duration{"before the first query": 0, "after it": time.Second} {
		bubble.Run(t, name, func(t *testing.T) {
			f := discardable(t, 3, func(c *Config) { c.Types[0].MinReplicas, c.ShutdownTimeout = 2, 5*time.Minute })
			bubble.Sleep(3 * time.Second)
			leader := f.leader()
			followers := slices.DeleteFunc(f.all(), func(m *member) bool { return m == leader })
			leaving, others := followers[0], []*member{leader, followers[1]}
			leaving.cancel()
			bubble.Sleep(after + time.Millisecond)
			for _, m := range others {
				bubble.SetLink(t, leaving.cfg.Name, m.cfg.Name, memnet.Link{Down: true})
			}
			bubble.Sleep(35 * time.Second)
			for _, m := range others {
				bubble.SetLink(t, leaving.cfg.Name, m.cfg.Name, memnet.Link{})
				bubble.Sleep(10 * time.Second)
			}
			require.NoError(t, f.stop(leaving))
			assert.True(t, leaving.log.contains("this node has left the cluster"), leaving.log.tail())
			awaitVoters(f, leader, 1)
			leader.hasDocument(t)
		})
	}
}

// The last node of a crashed cluster says what it waits for, and leaves half of its time to the rest of the shutdown.
func TestLeaveWaitsBrieflyForDeadNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := discardable(t, 3, func(c *Config) { c.ShutdownTimeout = 30 * time.Second })
		last, others := f.all()[0], f.all()[1:]
		for _, m := range others {
			bubble.SetLink(t, last.cfg.Name, m.cfg.Name, memnet.Link{Down: true})
		}
		last.cancel()
		bubble.Sleep(14 * time.Second)
		assert.True(t, last.log.contains("waits to learn which nodes stay"), last.log.tail())
		assert.True(t, last.log.contains("keep its data_dir"), last.log.tail())
		require.NoError(t, f.stop(last))
	})
}

// addWithoutVote starts a node with leave_on_shutdown that is no coordinator.
func (f *fleet) addWithoutVote(name string, types ...config.Type) *member {
	c := f.replicating(name)
	c.LeaveOnShutdown, c.ShutdownTimeout, c.Roles, c.Types = true, 10*time.Minute, []string{"compute"}, types
	m := f.start(c)
	f.settled()
	return m
}

// The only replica needs most of the time for its copy, so the drain must not wait for a member that it does not need.
func TestSilentMemberDoesNotDelayTheDrain(t *testing.T) {
	for _, kind := range []string{"bystander", "coordinator"} {
		bubble.Run(t, kind, func(t *testing.T) {
			f := discardable(t, 3, func(c *Config) {
				c.Types[0].Standby, c.Types[0].MinReplicas, c.Migration.Rate = 0, 1, 16<<10
				c.ShutdownTimeout = 30 * time.Second
			})
			owner := f.nodes[string(f.leader().data.Record("kv", 0).Owner.Node)]
			for i := range 20 {
				owner.put(t, fmt.Sprint(i), 10<<10)
			}
			var silent *member
			if kind == "bystander" {
				silent = f.addWithoutVote("silent")
			} else {
				c := f.replicating("silent")
				c.Types = nil
				silent = f.start(c)
				f.settled()
			}
			bubble.Sleep(5 * time.Second)
			bubble.SetLink(t, owner.cfg.Name, silent.cfg.Name, memnet.Link{Down: true})
			require.NoError(t, f.stop(owner))
			assert.True(t, owner.log.contains("this node has left the cluster"), owner.log.tail())
			f.leader().hasDocument(t)
		})
	}
}

// Once all coordinators are stopping, no other answer matters.
func TestClusterStopsWithoutASilentMember(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := discardable(t, 3, func(c *Config) { c.LeaveOnShutdown = false })
		kv := f.all()[0].cfg.Types[0]
		last, silent := f.addWithoutVote("last", kv), f.addWithoutVote("silent", kv)
		bubble.Sleep(10 * time.Second)
		all := f.all()
		for _, m := range all {
			if m != silent {
				bubble.SetLink(t, silent.cfg.Name, m.cfg.Name, memnet.Link{Down: true})
			}
			m.cancel()
		}
		bubble.Sleep(5 * time.Second)
		assert.True(t, last.log.contains("keep its data_dir"), last.log.tail())
		f.stopTogether(0, all...)
	})
}

// Two nodes that min_replicas needs stop together, and cannot reach each other. If each took the other for one that
// stays, both would keep their votes, and the third would have no quorum.
func TestSilentCoordinatorIsNoReasonToKeepAVote(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := discardable(t, 3, func(c *Config) { c.Types[0].MinReplicas, c.ShutdownTimeout = 3, 30*time.Second })
		bubble.Sleep(3 * time.Second)
		leader := f.leader()
		followers := slices.DeleteFunc(f.all(), func(m *member) bool { return m == leader })
		bubble.SetLink(t, followers[0].cfg.Name, followers[1].cfg.Name, memnet.Link{Down: true})
		f.stopTogether(0, followers...)
		awaitVoters(f, leader, 1)
	})
}

// cutOffFromFollower starts three nodes, and cuts the link between the followers. So the removal of a vote waits.
func cutOffFromFollower(t *testing.T) (f *fleet, leader, leaving *member) {
	f = discardable(t, 3, func(c *Config) {
		c.Types[0].Shards, c.Types[0].MinReplicas, c.ShutdownTimeout = 12, 1, 10*time.Minute
	})
	bubble.Sleep(5 * time.Second)
	leader = f.leader()
	followers := slices.DeleteFunc(f.all(), func(m *member) bool { return m == leader })
	bubble.SetLink(t, followers[0].cfg.Name, followers[1].cfg.Name, memnet.Link{Down: true})
	return f, leader, followers[0]
}

// A lost lease ends the drain, and the node gets replicas again while it waits for the removal of its vote.
func TestLeaveDrainsAgainWhileTheVoteWaits(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, leader, leaving := cutOffFromFollower(t)
		registered := leader.peers.Registered()
		store := registered[slices.IndexFunc(registered, func(m protocol.MemberRecord) bool {
			return m.Member == leaving.self
		})].Info.Store
		leaving.cancel()
		bubble.Sleep(10 * time.Second)
		bubble.SetLink(t, leaving.cfg.Name, leader.cfg.Name, memnet.Link{Down: true})
		bubble.Sleep(10 * time.Second)
		bubble.SetLink(t, leaving.cfg.Name, leader.cfg.Name, memnet.Link{})
		bubble.Sleep(20 * time.Second)
		for i := range 40 {
			leader.put(t, fmt.Sprint(i), 10)
		}
		require.NoError(t, f.stop(leaving))
		assert.True(t, leaving.log.contains("this node has left the cluster"), leaving.log.tail())
		shards, _ := leader.data.Records("kv")
		for s := range session.Allocated(shards) {
			assert.False(t, s.Copies.Has(store), "a replica is on the node that has left")
		}
	})
}

func TestOthersStopWhileTheVoteWaits(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, _, leaving := cutOffFromFollower(t)
		leaving.cancel()
		bubble.Sleep(1500 * time.Millisecond)
		for _, m := range f.all() {
			m.cancel()
		}
		bubble.Sleep(62 * time.Second)
		assert.True(t, leaving.log.contains("keep its data_dir"), leaving.log.tail())
		assert.False(t, leaving.log.contains("may remain a voter"), leaving.log.tail())
		f.stopTogether(0, f.all()...)
	})
}

func TestNodeWithoutVoteIgnoresSilentCoordinators(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := discardable(t, 3, nil)
		leaving, leader := f.addWithoutVote("leaving", f.all()[0].cfg.Types[0]), f.leader()
		bubble.Sleep(5 * time.Second)
		silent := slices.DeleteFunc(f.all(), func(m *member) bool { return m == leader || m == leaving })[0]
		bubble.SetLink(t, leaving.cfg.Name, silent.cfg.Name, memnet.Link{Down: true})
		require.NoError(t, f.stop(leaving))
		assert.True(t, leaving.log.contains("this node has left the cluster"), leaving.log.tail())
		assert.False(t, leaving.log.contains("waits to learn which nodes stay"), leaving.log.tail())
	})
}

// A signal that interrupts drover cluster leave must not look like a completed leave.
func TestInterruptedLeaveFails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := discardable(t, 3, func(c *Config) {
			c.Types[0].Standby, c.Types[0].MinReplicas, c.Migration.Rate, c.LeaveOnShutdown = 0, 1, 1<<10, false
		})
		owner := f.nodes[string(f.leader().data.Record("kv", 0).Owner.Node)]
		for i := range 20 {
			owner.put(t, fmt.Sprint(i), 10<<10)
		}
		require.NoError(t, owner.admin.Leave(t.Context()))
		require.ErrorIs(t, f.stop(owner), membership.ErrReplicasLeft)
	})
}
