package consensus

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// deafTo is a server of whom one other hears nothing, from the moment that its address is stored.
type deafTo struct {
	StreamLayer
	other atomic.Pointer[string]

	mu    sync.Mutex
	conns []net.Conn
}

type deafConn struct {
	net.Conn
	to string
	by *deafTo
}

func (s *deafTo) DialRaft(ctx context.Context, to sharding.Incarnation, address string) (net.Conn, error) {
	c, err := s.StreamLayer.DialRaft(ctx, to, address)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns = append(s.conns, c)
	return deafConn{c, address, s}, nil
}

// hangUp ends the connections, and with them what waits for an answer.
func (s *deafTo) hangUp() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.conns {
		_ = c.Close()
	}
}

func (c deafConn) Write(b []byte) (int, error) {
	if other := c.by.other.Load(); other != nil && *other == c.to {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// raft refuses a barrier while it hands leadership over. Where that fails the leader still leads, and must get to act.
func TestRefusedBarrierIsTriedAgain(t *testing.T) {
	bubble.Test(t, testRefusedBarrierIsTriedAgain)
}

func testRefusedBarrierIsTriedAgain(t *testing.T) {
	var stream deafTo
	servers := threeVoters(t, func(i int, c Config) Config {
		c.Heartbeat = calm
		if i == 0 {
			stream.StreamLayer = c.Stream
			c.Stream = &stream
		}
		return c
	})
	leader, deaf := servers[0], servers[2]
	c := &committer{t: t}
	c.commit(1, leader)
	eventually(t, "the third has all", func() bool { return c.on(deaf) })
	stream.other.Store(&deaf.addr)
	term := leader.Term()
	transfer := leader.raft.LeadershipTransferToServer(raft.ServerID(deaf.id.String()), raft.ServerAddress(deaf.addr))
	eventually(t, "the transfer has begun", func() bool {
		return errors.Is(leader.raft.Barrier(0).Error(), raft.ErrLeadershipTransferInProgress)
	})
	leader.Post(coordinator.Deposed{})
	leader.Post(coordinator.Elected{Term: term})
	require.Error(t, transfer.Error())
	require.False(t, leader.rec.leads(), "the barrier was refused")
	stream.hangUp() // raft lets nothing in before the other has answered, or is gone
	eventually(t, "the leader acts", leader.rec.leads)
	require.Equal(t, term, leader.Term())
	for _, s := range servers {
		require.NoError(t, s.Close())
	}
}

// raft forgets the answers to entries that are committed and still wait for the machine when it ends. The end waits
// for none of them.
func TestEndWaitsForNoForgottenAnswer(t *testing.T) {
	bubble.Test(t, testEndWaitsForNoForgottenAnswer)
}

func testEndWaitsForNoForgottenAnswer(t *testing.T) {
	s := &server{id: sharding.NewIncarnation(), dir: t.TempDir()}
	start(t, s)
	require.NoError(t, s.Bootstrap(t.Context()))
	eventually(t, "it leads", s.rec.leads)
	gate := holdUp(s)
	const entries = 60
	before := s.raft.LastIndex()
	for range entries { // each a batch of its own in raft's queue to the machine
		handed := s.raft.AppliedIndex()
		s.out.Put(entryOf(1))
		eventually(t, "raft hands it on", func() bool { return s.raft.AppliedIndex() > handed })
	}
	require.GreaterOrEqual(t, s.raft.AppliedIndex(), before+entries)

	ended := make(chan error)
	go func() { ended <- s.Close() }()
	eventually(t, "raft is about to end", func() bool { return s.raft.State() == raft.Shutdown })
	close(gate)
	select {
	case err := <-ended:
		require.NoError(t, err)
	case <-time.After(time.Minute):
		t.Fatal("an answer that never comes holds up the end")
	}
}

// A server has caught up with what its machine has applied, not with what waits for it. raft's own entries, which the
// machine never sees, count as applied.
func TestQueuedIsNotApplied(t *testing.T) { bubble.Test(t, testQueuedIsNotApplied) }

func testQueuedIsNotApplied(t *testing.T) {
	s := &server{id: sharding.NewIncarnation(), dir: t.TempDir()}
	start(t, s)
	require.NoError(t, s.Bootstrap(t.Context()))
	eventually(t, "it leads", s.rec.leads)
	eventually(t, "it has applied all", func() bool { return s.Applied() == s.raft.LastIndex() })
	gate := holdUp(s)
	before := s.raft.LastIndex()
	for range 3 {
		s.out.Put(entryOf(1))
	}
	eventually(t, "raft hands them on", func() bool { return s.raft.AppliedIndex() == before+3 })
	assert.Equal(t, before, s.Applied())
	close(gate)
	eventually(t, "they are applied", func() bool { return s.Applied() == before+3 })

	require.NoError(t, s.raft.Snapshot().Error())
	require.NoError(t, s.Close())
	start(t, s)
	assert.GreaterOrEqual(t, s.Applied(), before+3, "by the snapshot")
	eventually(t, "all", func() bool { return s.rec.leads() && s.Applied() == s.raft.LastIndex() })
	require.NoError(t, s.Close())
}

// holdUp lets the machine stand still until the channel is closed.
func holdUp(s *server) chan struct{} {
	gate, busy := make(chan struct{}), make(chan struct{})
	go s.View(func() { close(busy); <-gate })
	<-busy
	return gate
}
