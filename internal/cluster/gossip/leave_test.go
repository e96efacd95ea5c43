package gossip

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/internal/testkit/memnet"
)

// lossyNetwork loses the datagrams that it sends while lose is set.
type lossyNetwork struct {
	reach.Network
	lose *atomic.Bool
}

func (n lossyNetwork) ListenPacket(ctx context.Context, address string) (net.PacketConn, error) {
	socket, err := n.Network.ListenPacket(ctx, address)
	return lossySocket{socket, n.lose}, err
}

type lossySocket struct {
	net.PacketConn
	lose *atomic.Bool
}

func (s lossySocket) WriteTo(b []byte, to net.Addr) (int, error) {
	if s.lose.Load() {
		return len(b), nil
	}
	return s.PacketConn.WriteTo(b, to)
}

// A member that gets none of the gossip about a leave still does not take the node for failed.
func TestLeaveDoesNotDependOnGossip(t *testing.T) { bubble.Test(t, testLeaveDoesNotDependOnGossip) }

func testLeaveDoesNotDependOnGossip(t *testing.T) {
	a, wa := open(t, "a", nil)
	defer a.Close()
	var lose atomic.Bool
	b, _ := open(t, "b", func(c *Config) { c.Join, c.Network = []string{a.Addr()}, lossyNetwork{c.Network, &lose} })
	defer b.Close()
	require.NoError(t, b.Join(t.Context()))
	require.Eventually(t, sees(wa, "b", Up), patience, poll)
	bubble.Sleep(5 * time.Second) // until both have announced themselves
	lose.Store(true)
	require.NoError(t, b.Leave())
	require.NoError(t, b.Close())
	bubble.Sleep(patience)
	m, _ := wa.find("b")
	assert.Equal(t, Left, m.Status)
}

// A leave does not wait for the TCP timeout of a member that is silent.
func TestLeaveWithSilentMember(t *testing.T) { bubble.Test(t, testLeaveWithSilentMember) }

func testLeaveWithSilentMember(t *testing.T) {
	a, _ := open(t, "a", nil)
	defer a.Close()
	b, _ := open(t, "b", func(c *Config) { c.Join = []string{a.Addr()} })
	defer b.Close()
	require.NoError(t, b.Join(t.Context()))
	a.cfg.Network.(*memnet.Host).Pause(true)
	began := time.Now()
	require.NoError(t, b.Leave())
	assert.Less(t, time.Since(began), 2*time.Second)
}

// A member that misses the gossip about a forgotten node stops listing it all the same.
func TestForgetDoesNotDependOnGossip(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var lose atomic.Bool
		a, _ := open(t, "a", func(c *Config) { c.Network = lossyNetwork{c.Network, &lose} })
		defer a.Close()
		join := func(c *Config) { c.Join = []string{a.Addr()} }
		b, wb := open(t, "b", join)
		defer b.Close()
		gone, _ := open(t, "gone", join)
		require.NoError(t, b.Join(t.Context()))
		require.NoError(t, gone.Join(t.Context()))
		bubble.Sleep(5 * time.Second)
		require.NoError(t, gone.Leave())
		require.NoError(t, gone.Close())
		require.Eventually(t, sees(wb, "gone", Left), patience, poll)
		bubble.Sleep(5 * time.Second)

		lose.Store(true)
		require.NoError(t, a.Forget("gone"))
		bubble.Sleep(5 * time.Second)
		lose.Store(false)
		require.Eventually(t, func() bool { _, listed := wb.find("gone"); return !listed }, patience, poll)

		back, _ := open(t, "gone", join)
		defer back.Close()
		require.NoError(t, back.Join(t.Context()))
		require.Eventually(t, sees(wb, "gone", Up), patience, poll)
	})
}
