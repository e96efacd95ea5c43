package gossip

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// dns has one name, as a headless service does, whose addresses come and go.
type dns struct {
	mu    sync.Mutex
	addrs []netip.Addr
}

func (d *dns) set(addrs ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.addrs = nil
	for _, a := range addrs {
		d.addrs = append(d.addrs, netip.MustParseAddr(a))
	}
}

func (d *dns) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if host != "drover.test" || len(d.addrs) == 0 {
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return d.addrs, nil
}

// freePort gives one that is free on these addresses.
func freePort(t *testing.T, hosts ...string) string {
	t.Helper()
	for range 100 {
		first := bubble.Listen(t, hosts[0]+":0")
		_, port, _ := net.SplitHostPort(first.Addr().String())
		first.Close()
		free := true
		for _, h := range hosts {
			l, err := bubble.Network(t, "test").Listen(t.Context(), net.JoinHostPort(h, port))
			u, uerr := bubble.Network(t, "test").ListenPacket(t.Context(), net.JoinHostPort(h, port))
			if free = free && err == nil && uerr == nil; err == nil {
				l.Close()
			}
			if uerr == nil {
				u.Close()
			}
		}
		if free {
			return port
		}
	}
	t.Fatal("no port is free on all of them")
	return ""
}

// All nodes have one template, whose join list is one name that stands for all of them. The name has no address at
// first, then that of some, then of all.
func TestOneNameForAllNodes(t *testing.T) { bubble.Test(t, testOneNameForAllNodes) }

func testOneNameForAllNodes(t *testing.T) {
	hosts := []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"}
	port := freePort(t, hosts...)
	names := &dns{}
	var log lockedBuffer
	node := func(i int) (*Cluster, *watcher) {
		c, w := open(t, fmt.Sprint("n", i), func(c *Config) {
			c.Bind, c.Join, c.Resolver = net.JoinHostPort(hosts[i], port), []string{"drover.test:" + port}, names
			c.Logger = slog.New(slog.NewTextHandler(&log, nil))
		})
		t.Cleanup(func() { c.Close() })
		return c, w
	}

	a, wa := node(0)
	joined := make(chan error, 1)
	go func() { joined <- a.Join(t.Context()) }()
	require.Eventually(t, func() bool { return log.count("drover.test has no address yet") == 1 }, patience, poll)
	_, err := a.Others(t.Context())
	require.ErrorContains(t, err, "drover.test", "a name without an address is somebody's")
	names.set(hosts[0])
	require.NoError(t, <-joined)
	others := func(c *Cluster) int {
		n, err := c.Others(t.Context())
		require.NoError(t, err)
		return n
	}
	require.Zero(t, others(a), "nobody waits for others that nobody names")

	// Each is told of itself alone: what the name stands for is looked at again later.
	names.set(hosts[1])
	b, wb := node(1)
	require.NoError(t, b.Join(t.Context()))
	require.Zero(t, others(b))
	names.set(hosts...)
	require.Eventually(t, sees(wa, "n1", Up), patience, poll)
	require.Eventually(t, sees(wb, "n0", Up), patience, poll)

	c, wc := node(2)
	require.NoError(t, c.Join(t.Context()))
	assert.Equal(t, 2, others(c))
	for _, w := range []*watcher{wa, wb, wc} {
		for i := range hosts {
			require.Eventually(t, sees(w, fmt.Sprint("n", i), Up), patience, poll)
		}
	}
}

// silent gives addresses that take a connection and never answer; memberlist waits ten seconds for each.
func silent(t *testing.T, n int) (addresses []string) {
	for range n {
		l := bubble.Listen(t, "127.0.0.1:0")
		addresses = append(addresses, l.Addr().String())
	}
	return addresses
}

// Whoever answers is met at once, however many beside it do not.
func TestSilentAddressesHoldUpNoGoodOne(t *testing.T) {
	bubble.Test(t, testSilentAddressesHoldUpNoGoodOne)
}

func testSilentAddressesHoldUpNoGoodOne(t *testing.T) {
	a, _ := open(t, "a", nil)
	defer a.Close()
	bubble.Step(t, "joined", func(t *testing.T) {
		b, wb := open(t, "b", func(c *Config) { c.Join = append(silent(t, 40), a.Addr()) })
		defer b.Close()
		require.NoError(t, b.Join(t.Context()))
		require.Eventually(t, sees(wb, "a", Up), patience, poll)
	})
	bubble.Step(t, "remembered", func(t *testing.T) {
		file := t.TempDir() + "/members.json"
		writeMemory(t, file, append(silent(t, 40), a.Addr())...)
		b, wb := open(t, "c", func(c *Config) { c.Remember = file })
		defer b.Close()
		require.Eventually(t, sees(wb, "a", Up), patience, poll)
	})
}

func writeMemory(t *testing.T, file string, addresses ...string) {
	var m memory
	for i, a := range addresses {
		m.add(sharding.NodeID(fmt.Sprint("gone-", i)), a)
	}
	require.NoError(t, m.write(file))
}

// forward passes on what comes to its address, by TCP and UDP, as a published port does.
func forward(t *testing.T, to string) (at string) {
	l := bubble.Listen(t, net.JoinHostPort("127.0.0.1", freePort(t, "127.0.0.1")))
	u, err := bubble.Network(t, "test").ListenPacket(t.Context(), l.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { u.Close() })
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := bubble.Dial(t, to)
			if err != nil {
				in.Close()
				continue
			}
			go func() { _, _ = io.Copy(out, in); out.Close() }()
			go func() { _, _ = io.Copy(in, out); in.Close() }()
		}
	}()
	go func() {
		target, err := net.ResolveUDPAddr("udp", to)
		buf := make([]byte, 64<<10)
		for err == nil {
			var n int
			if n, _, err = u.ReadFrom(buf); err == nil {
				_, err = u.WriteTo(buf[:n], target)
			}
		}
	}()
	return l.Addr().String()
}

// A node behind published ports is known by the address that it advertises. It finds out that a name leads to
// itself also where no address says so.
func TestAdvertisedAddress(t *testing.T) { bubble.Test(t, testAdvertisedAddress) }

func testAdvertisedAddress(t *testing.T) {
	at := net.JoinHostPort("127.0.0.1", freePort(t, "127.0.0.1"))
	outside, another := forward(t, at), forward(t, at)
	a, wa := open(t, "a", func(c *Config) { c.Bind, c.Advertise, c.Join = at, outside, []string{outside, another} })
	defer a.Close()
	assert.Equal(t, at, a.Addr())
	assert.Equal(t, outside, a.Advertised())
	require.NoError(t, a.Join(t.Context()), "both are this node's own")

	b, wb := open(t, "b", func(c *Config) { c.Join = []string{outside} })
	defer b.Close()
	require.NoError(t, b.Join(t.Context()))
	require.Eventually(t, sees(wa, "b", Up), patience, poll)
	require.Eventually(t, sees(wb, "a", Up), patience, poll)
	m, _ := wb.find("a")
	assert.Equal(t, outside, m.Gossip)
	m, _ = wa.find("a")
	assert.Equal(t, outside, m.Gossip)
}

// A foreign node that tries to join does not end the start of one that looks for its own cluster.
func TestForeignGuestEndsNoJoin(t *testing.T) { bubble.Test(t, testForeignGuestEndsNoJoin) }

func testForeignGuestEndsNoJoin(t *testing.T) {
	a, _ := open(t, "a", func(c *Config) {
		c.Info.ClusterID, c.Join = sharding.NewIncarnation(), silent(t, 1)
	})
	defer a.Close()
	ctx, cancel := context.WithCancel(t.Context())
	joined := make(chan error, 1)
	go func() { joined <- a.Join(ctx) }()
	b, _ := open(t, "b", func(c *Config) { c.Info.ClusterID, c.Join = sharding.NewIncarnation(), []string{a.Addr()} })
	defer b.Close()
	var other *OtherClusterError
	require.ErrorAs(t, b.Join(t.Context()), &other)
	mate, _ := open(t, "c", func(c *Config) { c.Join = []string{a.Addr()} })
	defer mate.Close()
	require.NoError(t, mate.Join(t.Context()))
	require.NoError(t, <-joined, "it has met somebody")
	cancel()
}

// A node may wait for others for as long as it takes.
func TestRoundsOfALongJoin(t *testing.T) {
	wait, side := joinFirst, sideFirst
	for range 10_000 {
		wait, side = nextRound(wait, side)
		require.GreaterOrEqual(t, side, sideFirst)
	}
	require.Equal(t, joinMost, wait)
}

// A node that comes back while the others still end has reached them, and not itself.
func TestJoinOfThoseThatLeave(t *testing.T) { bubble.Test(t, testJoinOfThoseThatLeave) }

func testJoinOfThoseThatLeave(t *testing.T) {
	a, _ := open(t, "a", nil)
	at := a.Addr()
	require.NoError(t, a.Leave())
	var log lockedBuffer
	own := net.JoinHostPort("127.0.0.1", freePort(t, "127.0.0.1"))
	b, wb := open(t, "b", func(c *Config) {
		c.Bind, c.Join = own, []string{own, at}
		c.Logger = slog.New(slog.NewTextHandler(&log, nil))
	})
	defer b.Close()
	joined := make(chan error, 1)
	go func() { joined <- b.Join(t.Context()) }()
	require.Eventually(t, func() bool { return log.count("the node at that address is shutting down") > 0 },
		patience, poll)
	require.NoError(t, a.Close())
	a, _ = open(t, "a", func(c *Config) { c.Bind = at })
	defer a.Close()
	require.NoError(t, <-joined)
	require.Eventually(t, sees(wb, "a", Up), patience, poll)
	assert.Zero(t, log.count("names only this node"))
}

// Nobody is told to found a second cluster: neither a node that belongs to one nor one that remembers members.
func TestListWithoutOthers(t *testing.T) { bubble.Test(t, testListWithoutOthers) }

func testListWithoutOthers(t *testing.T) {
	file := t.TempDir() + "/members.json"
	writeMemory(t, file, silent(t, 1)...)
	for name, tc := range map[string]struct {
		change func(*Config)
		new    bool
	}{
		"new":        {func(*Config) {}, true},
		"of-cluster": {func(c *Config) { c.Info.ClusterID = sharding.NewIncarnation() }, false},
		"remembers":  {func(c *Config) { c.Remember = file }, false},
	} {
		var log lockedBuffer
		own := net.JoinHostPort("127.0.0.1", freePort(t, "127.0.0.1"))
		c, _ := open(t, name, func(c *Config) {
			c.Bind, c.Join = own, []string{own}
			c.Logger = slog.New(slog.NewTextHandler(&log, nil))
			tc.change(c)
		})
		require.NoError(t, c.Join(t.Context()))
		assert.Equal(t, 1, log.count("names only this node"), name)
		assert.Equal(t, tc.new, log.count("remove gossip.join") == 1, name)
		require.NoError(t, c.Close())
	}
}

// A member that has founded or joined another cluster ends no join of its former one, whose nodes are told to keep
// what they have.
func TestFormerMemberEndsNoJoin(t *testing.T) { bubble.Test(t, testFormerMemberEndsNoJoin) }

func testFormerMemberEndsNoJoin(t *testing.T) {
	former, _ := open(t, "gone-0", func(c *Config) { c.Info.ClusterID = sharding.NewIncarnation() })
	defer former.Close()
	file := t.TempDir() + "/members.json"
	writeMemory(t, file, former.Addr())
	var log lockedBuffer
	id := sharding.NewIncarnation()
	a, _ := open(t, "a", func(c *Config) {
		c.Info.ClusterID, c.Remember, c.Join = id, file, []string{former.Addr()}
		c.Logger = slog.New(slog.NewTextHandler(&log, nil))
	})
	defer a.Close()
	joined := make(chan error, 1)
	go func() { joined <- a.Join(t.Context()) }()
	require.Eventually(t, func() bool { return log.count("so keep its data_dir") > 0 }, patience, poll)
	mate, _ := open(t, "b", func(c *Config) { c.Info.ClusterID, c.Join = id, []string{a.Addr()} })
	defer mate.Close()
	require.NoError(t, mate.Join(t.Context()))
	require.NoError(t, <-joined)
}
