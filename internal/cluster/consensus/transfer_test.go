package consensus

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// stall blocks the writes to one server.
type stall struct {
	mu      sync.Mutex
	to      sharding.Incarnation
	ended   chan struct{}
	blocked int
}

type stallingLayer struct {
	StreamLayer
	*stall
}

type stallingConn struct {
	net.Conn
	stall *stall
	to    sharding.Incarnation
}

func (l stallingLayer) DialRaft(ctx context.Context, to sharding.Incarnation, address string) (net.Conn, error) {
	c, err := l.StreamLayer.DialRaft(ctx, to, address)
	return stallingConn{c, l.stall, to}, err
}

func (c stallingConn) Write(b []byte) (int, error) {
	c.stall.mu.Lock()
	stalls, ended := c.stall.to == c.to, c.stall.ended
	if stalls {
		c.stall.blocked++
	}
	c.stall.mu.Unlock()
	if stalls {
		<-ended
	}
	return c.Conn.Write(b)
}

// begin returns once both the heartbeats and the entries to the server are blocked.
func (s *stall) begin(t *testing.T, to sharding.Incarnation) (end func()) {
	s.mu.Lock()
	s.to, s.ended = to, make(chan struct{})
	s.mu.Unlock()
	eventually(t, "the writes block", func() bool { s.mu.Lock(); defer s.mu.Unlock(); return s.blocked >= 2 })
	return sync.OnceFunc(func() { close(s.ended) })
}

func acceptsEntries(s *server) func() bool {
	return func() bool { return s.raft.Barrier(0).Error() == nil }
}

// Transfers to a voter that entries do not reach fail. The leader accepts entries after each, and the transfer works
// once the voter is back.
func TestFailedTransfersDoNotBlockEntries(t *testing.T) {
	bubble.Test(t, testFailedTransfersDoNotBlockEntries)
}

func testFailedTransfersDoNotBlockEntries(t *testing.T) {
	var network stall
	servers := threeVoters(t, func(i int, c Config) Config {
		c.Heartbeat, c.Stream = time.Second, stallingLayer{c.Stream, &network}
		return c
	})
	defer closeAll(t, servers)
	leader := (&committer{t: t}).commit(1, servers...)
	target := followersOf(leader, servers)[0]
	end := network.begin(t, target.id)
	defer end()
	for range 3 {
		require.Eventually(t, acceptsEntries(leader), 5*time.Second, 10*time.Millisecond)
		require.Error(t, leader.transferTo(raftServer{ID: target.id, Address: target.addr}))
	}
	require.Eventually(t, acceptsEntries(leader), 5*time.Second, 10*time.Millisecond)

	end()
	eventually(t, "the voter leads", func() bool {
		if l := leaderOf(servers); l != nil && l != target {
			_ = l.transferTo(raftServer{ID: target.id, Address: target.addr})
		}
		return target.rec.leads()
	})
}

// A voter that has caught up never answers the request to take over. The leader does not wait for the call's timeout.
func TestUnansweredTransferDoesNotBlockEntries(t *testing.T) {
	bubble.Test(t, testUnansweredTransferDoesNotBlockEntries)
}

func testUnansweredTransferDoesNotBlockEntries(t *testing.T) {
	servers := threeVoters(t, func(_ int, c Config) Config { c.Stream = noTransfers{c.Stream}; return c })
	defer closeAll(t, servers)
	require.Error(t, (&committer{t: t}).commit(1, servers...).TransferLeadership(t.Context()))
	require.Eventually(t, func() bool { l := leaderOf(servers); return l != nil && acceptsEntries(l)() },
		maxVoteTime/2, 10*time.Millisecond)
}
