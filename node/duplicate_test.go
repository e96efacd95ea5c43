package node

import (
	"log/slog"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// All nodes have ended. The first one comes back alone and without its disk, so that it founds a second cluster; the
// others, which have the older one, come back after it and know of it by their logs alone. The second cluster ends,
// and no node of the older one does.
func TestSecondClusterBeforeTheFirstIsBack(t *testing.T) {
	bubble.Test(t, testSecondClusterBeforeTheFirstIsBack)
}

func testSecondClusterBeforeTheFirstIsBack(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	fixed := func(name string) *Config {
		cfg := f.config(name)
		cfg.Gossip.Bind, cfg.Transport.Bind = freeAddress(t), freeAddress(t)
		return cfg
	}
	b, c := f.start(fixed("b")), f.start(fixed("c"))
	id := f.oneCluster()
	require.Eventually(t, func() bool {
		v, err := f.leader().raft.VoterIDs()
		return err == nil && len(v) == 3
	}, patience, poll)
	for _, m := range []*member{a, b, c} {
		require.NoError(t, f.stop(m))
	}
	require.NoError(t, os.RemoveAll(a.cfg.DataDir))

	f.alone = true
	second := f.start(a.cfg)
	f.settled()
	require.NotEqual(t, id, second.dir.Cluster())
	b.cfg.Gossip.Join = []string{second.addr.Gossip}
	c.cfg.Gossip.Join = b.cfg.Gossip.Join
	b = f.start(b.cfg)
	const older = "this node has the older cluster, so keep its data_dir"
	require.Eventually(t, func() bool { return b.log.contains(older) }, patience, poll, "b is alone yet")
	c = f.start(c.cfg)

	require.Eventually(t, func() bool { return ended(second) }, patience, poll)
	var e *SecondClusterError
	require.ErrorAs(t, f.stop(second), &e)
	assert.Equal(t, id, e.Its)
	assert.True(t, IsConfig(e))
	require.Equal(t, id, f.oneCluster())
	for _, m := range []*member{b, c} {
		assert.False(t, m.log.contains("wipe data_dir"))
	}

	require.NoError(t, os.Rename(a.cfg.DataDir, a.cfg.DataDir+"-away")) // as the error's hint says
	a.cfg.Gossip.Join = []string{e.MemberAddr}
	f.start(a.cfg)
	require.Equal(t, id, f.oneCluster())
}

func ended(m *member) bool {
	select {
	case <-m.done:
		return true
	default:
		return false
	}
}

// Whoever reaches gossip may say that another cluster has a member of this node's name. That makes the node ask, and
// ends it only by an answer over the transport.
func TestGossipEndsNoNode(t *testing.T) { bubble.Test(t, testGossipEndsNoNode) }

func testGossipEndsNoNode(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	mute := bubble.Listen(t, "127.0.0.1:0")
	other := sharding.NewIncarnation()
	open := func(name sharding.NodeID) *gossip.Cluster {
		c, err := gossip.Open(gossip.Config{
			Network:  bubble.Network(t, "stranger"),
			Name:     name,
			Bind:     "127.0.0.1:0",
			Logger:   slog.New(slog.DiscardHandler),
			OnChange: func([]gossip.Member) {},
			Fast:     true,
			Info: gossip.Info{
				Incarnation: sharding.NewIncarnation(),
				ClusterID:   other,
				Transport:   mute.Addr().String(),
			},
		})
		require.NoError(t, err)
		return c
	}
	stranger, namesake := open("s"), open("a")
	defer stranger.Close()
	require.NoError(t, stranger.Meet(t.Context(), namesake.Addr()))
	require.NoError(t, namesake.Close())
	require.Eventually(t, func() bool {
		return slices.ContainsFunc(stranger.Members(), func(m gossip.Member) bool {
			return m.Name == "a" && m.Status == gossip.Failed
		})
	}, patience, poll)
	require.Error(t, stranger.Meet(t.Context(), a.addr.Gossip))
	for range 2 { // it asks again, so the first round has not ended it
		conn, err := mute.Accept()
		require.NoError(t, err)
		require.NoError(t, conn.Close())
	}
	require.False(t, ended(a))
	require.True(t, a.admin.Ready().Ready)
}

// The first node of a cluster is back without its disk and has founded a second one, while the others still have it as
// up: another process answers gossip in its place. The second cluster ends all the same as soon as they meet.
func TestSecondClusterOfAMemberThatSeemsUp(t *testing.T) {
	bubble.Test(t, testSecondClusterOfAMemberThatSeemsUp)
}

func testSecondClusterOfAMemberThatSeemsUp(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	b := f.start(f.config("b"))
	f.settled()
	require.Eventually(t, func() bool { return b.log.contains("msg=joined") }, patience, poll)
	former := gossip.Info{
		Incarnation: a.self.Incarnation,
		ClusterID:   a.dir.Cluster(),
		Server:      a.server,
		Roles:       a.cfg.Roles,
	}
	require.NoError(t, f.stop(a))
	require.NoError(t, os.RemoveAll(a.cfg.DataDir))
	f.alone = true
	a = f.start(a.cfg) // at other addresses, where nobody looks for it
	require.Eventually(t, func() bool { return a.admin.Ready().Ready }, patience, poll)
	require.NotEqual(t, former.ClusterID, a.dir.Cluster())

	former.Transport = a.addr.Transport
	ghost, err := gossip.Open(gossip.Config{
		Network:  bubble.Network(t, "stranger"),
		Name:     "a",
		Bind:     "127.0.0.1:0",
		Join:     []string{b.addr.Gossip},
		Logger:   slog.New(slog.DiscardHandler),
		OnChange: func([]gossip.Member) {},
		Fast:     true,
		Info:     former,
	})
	require.NoError(t, err)
	defer ghost.Close()
	require.NoError(t, ghost.Join(t.Context()))
	require.Eventually(t, func() bool {
		m, ok := b.peers.Named("a")
		return ok && m.Status == gossip.Up && m.Transport == a.addr.Transport
	}, patience, poll)

	require.Error(t, b.gossip.Meet(t.Context(), a.addr.Gossip))
	require.Eventually(t, func() bool { return ended(a) }, patience, poll)
	var e *SecondClusterError
	require.ErrorAs(t, f.stop(a), &e)
	require.False(t, ended(b))
}

// Two clusters may each have a node of one name. None of them ends when they meet, as the one that is asked for lives.
func TestNamesakesOfTwoClusters(t *testing.T) { bubble.Test(t, testNamesakesOfTwoClusters) }

func testNamesakesOfTwoClusters(t *testing.T) {
	f := newFleet(t)
	b := f.start(f.config("b"))
	f.settled()
	namesake := f.start(f.config("a"))
	f.settled()
	f.mu.Lock()
	f.nodes["the other a"] = namesake
	f.mu.Unlock()
	f.alone = true
	a := f.start(f.config("a"))
	require.Eventually(t, func() bool { return a.admin.Ready().Ready }, patience, poll)
	require.NotEqual(t, b.dir.Cluster(), a.dir.Cluster())
	require.Error(t, b.gossip.Meet(t.Context(), a.addr.Gossip))
	m, ok := b.peers.Named("b")
	require.True(t, ok)
	of, known := a.membership.Duplicates.WasMemberOf(t.Context(), m)
	require.Equal(t, b.dir.Cluster(), of, "it has answered")
	require.False(t, known)
	require.False(t, ended(a))
}
