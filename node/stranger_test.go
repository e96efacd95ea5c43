package node

import (
	"log/slog"
	"maps"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// Who is only in gossip, which anybody may be, comes into no raft configuration: neither by a server of its own nor
// under another's name.
func TestStrangersInGossip(t *testing.T) { bubble.Test(t, testStrangersInGossip) }

func testStrangersInGossip(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	b := f.start(f.config("b"))
	f.settled()
	require.Eventually(t, func() bool { return a.log.contains(b.server.String()) }, patience, poll,
		"b's server is taken in")

	own := sharding.NewIncarnation()
	for name, server := range map[sharding.NodeID]sharding.Incarnation{"s1": own, "s2": b.server, "s3": a.server} {
		s, err := gossip.Open(gossip.Config{
			Network:  bubble.Network(t, "stranger"),
			Name:     name,
			Bind:     "127.0.0.1:0",
			Join:     []string{a.addr.Gossip},
			Logger:   slog.New(slog.DiscardHandler),
			OnChange: func([]gossip.Member) {},
			Fast:     true,
			Info: gossip.Info{Incarnation: sharding.NewIncarnation(), Server: server, ClusterID: a.dir.Cluster(),
				Transport: "127.0.0.1:1", Roles: []string{"coordinator"}, Version: "1"},
		})
		require.NoError(t, err)
		defer s.Close()
		require.NoError(t, s.Join(t.Context()))
	}
	require.Eventually(t, func() bool { return len(a.peers.Members()) == 5 }, patience, poll)
	// What comes after them gets in: so the steward had its chance with them.
	c := f.start(f.config("c"))
	f.settled()
	require.Eventually(
		t,
		func() bool { v, err := a.raft.VoterIDs(); return err == nil && len(v) == 3 },
		patience,
		poll,
	)
	assert.True(t, a.log.contains(c.server.String()))
	assert.False(t, a.log.contains(own.String()), "a stranger's server was taken in")
	assert.False(t, a.log.contains("127.0.0.1:1 "), "a server is sought where a stranger says")
	assert.False(t, a.log.contains("could not be changed"))
	// Nor are they up: no coordinator has registered them.
	want := map[string]spec.MemberState{"a": spec.MemberUp, "b": spec.MemberUp, "c": spec.MemberUp,
		"s1": spec.MemberJoining, "s2": spec.MemberJoining, "s3": spec.MemberJoining}
	require.Eventually(t, func() bool { // on a busy machine gossip takes one for failed now and then
		view, err := a.admin.Members(t.Context())
		states := map[string]spec.MemberState{}
		for _, m := range view.Members {
			states[string(m.Name)] = m.State
			assert.False(t, want[string(m.Name)] == spec.MemberJoining && m.State == spec.MemberUp, m.Name)
		}
		return err == nil && maps.Equal(want, states)
	}, patience, poll)
}

// The coordinator's word and gossip's come in any order: a shard may be on a node that gossip has not told of yet, and
// messages find it there.
func TestRegisteredBeforeGossipTells(t *testing.T) {
	bubble.Test(t, testRegisteredBeforeGossipTells)
}

func testRegisteredBeforeGossipTells(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	fresh := f.strangerWith(deaf{}, a)
	to := fresh.SelfPeer().Member
	require.ErrorIs(t, a.transport.Send(to, transport.Data, []byte("x")), transport.ErrUnknownPeer)
	a.peers.HearCoordinator(append(a.data.Members(), protocol.MemberRecord{
		Member: to,
		Info:   protocol.NodeInfo{Address: fresh.Addr().String()},
	}))
	require.NoError(t, a.transport.Send(to, transport.Data, []byte("x")))
	a.peers.HearGossip(a.peers.Members()) // gossip, which still does not know of it, takes nothing away
	require.NoError(t, a.transport.Send(to, transport.Data, []byte("x")))
}
