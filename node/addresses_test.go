package node

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// bothFamilies gives every name an IPv6 address first, then one of IPv4, as many a machine does for localhost.
type bothFamilies struct{}

func (bothFamilies) LookupNetIP(context.Context, string, string) ([]netip.Addr, error) {
	return []netip.Addr{netip.IPv6Loopback(), netip.MustParseAddr("127.0.0.1")}, nil
}

// A name to listen on gives all listeners of a node one address family: else nodes that find each other by gossip
// cannot connect.
func TestListenersShareAFamily(t *testing.T) { bubble.Test(t, testListenersShareAFamily) }

func testListenersShareAFamily(t *testing.T) {
	f := newFleet(t)
	f.resolver = bothFamilies{}
	c := f.config("a")
	c.Gossip.Bind, c.Transport.Bind, c.HTTP.Address = "localhost:0", "localhost:0", "localhost:0"
	a := f.start(c)
	for _, address := range []string{a.addr.Gossip, a.addr.Transport, a.addr.HTTP} {
		host, _, err := net.SplitHostPort(address)
		require.NoError(t, err)
		assert.Equal(t, "127.0.0.1", host)
	}
	f.settled()
}

// What a node advertises is what all others know of it: in gossip, in its registration, in raft's configuration and
// in the list of members.
func TestAdvertisedAddresses(t *testing.T) { bubble.Test(t, testAdvertisedAddresses) }

func testAdvertisedAddresses(t *testing.T) {
	f := newFleet(t)
	f.start(f.config("a"))
	c := f.config("b")
	c.Transport.Advertise, c.HTTP.Advertise = "localhost", "drover.example.org:80"
	b := f.start(c)
	_, port, err := net.SplitHostPort(b.addr.Transport)
	require.NoError(t, err)
	told := "localhost:" + port
	f.settled()
	for _, m := range f.all() {
		require.Eventually(t, func() bool {
			view, err := m.admin.Members(t.Context())
			return err == nil && len(view.Members) == 2 && view.Members[1].Address == told &&
				view.Members[1].HTTP == "drover.example.org:80"
		}, patience, poll)
		for _, r := range m.data.Members() {
			if r.Member.Node == "b" {
				assert.Equal(t, told, r.Info.Address)
				assert.Equal(t, "drover.example.org:80", r.Info.HTTP)
			}
		}
	}
	require.Eventually(t, func() bool {
		lead := f.leader()
		for _, s := range lead.membership.Remover.ServersOf("b") {
			if s.Address == told {
				return true
			}
		}
		return false
	}, patience, poll, "raft dials it by that name")
	for shard := range sharding.ShardID(numShards) { // on both nodes, from both
		f.all()[int(shard)%2].add(t, accountOn(shard), 1)
	}
}

// Bound to all addresses, a node tells the others one that they can reach, and says so.
func TestBoundToAllAddresses(t *testing.T) {
	t.Parallel()
	var log lockedBuffer
	n := &Node{log: slog.New(slog.NewTextHandler(&log, nil))}
	l, err := n.listener(t.Context(), "transport.bind", "0.0.0.0:7947", "")
	require.NoError(t, err)
	ip, err := netip.ParseAddr(l.told)
	require.NoError(t, err)
	assert.False(t, ip.IsUnspecified())
	assert.True(t, log.contains(l.told))
	l, err = n.listener(t.Context(), "transport.bind", "0.0.0.0:7947", "198.51.100.7:30947")
	require.NoError(t, err)
	assert.Equal(t, listener{bind: "0.0.0.0:7947", told: "198.51.100.7:30947"}, l)
}

// A node that was forgotten and is started again is up everywhere, by itself.
func TestForgottenNodeReturns(t *testing.T) { bubble.Test(t, testForgottenNodeReturns) }

func testForgottenNodeReturns(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.start(f.config("b"))
	cc := f.config("c")
	c := f.start(cc)
	f.settled()
	cc.Gossip.Bind = c.addr.Gossip
	c.life.Fail(errors.New("killed by the test")) // it says no goodbye
	require.Error(t, f.stop(c))
	isFailed := func() bool {
		for _, m := range a.peers.Members() {
			if m.Name == "c" {
				return m.Status == gossip.Failed
			}
		}
		return false
	}
	require.Eventually(t, isFailed, patience, poll)
	require.Eventually(t, func() bool { return a.admin.Forget(t.Context(), "c") == nil }, patience, poll)
	f.start(cc)
	f.settled()
	for _, m := range f.all() {
		require.Eventually(t, func() bool {
			view, err := m.admin.Members(t.Context())
			if err != nil || len(view.Members) != 3 {
				return false
			}
			for _, v := range view.Members {
				if v.State != spec.MemberUp {
					return false
				}
			}
			return true
		}, patience, poll)
	}
}
