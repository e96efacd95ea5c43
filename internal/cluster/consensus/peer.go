package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/droverhq/drover/sharding"
)

// raft seeks a server at its address and asks nobody who is there. A server with a wiped
// disk at the address of the one that it was would acknowledge and vote in that one's
// name, which had other entries and may have voted. So each connection begins with the
// UUID of the server that it is meant for, 16 bytes, and any other server closes it.

// addressed gives raft's transport the UUID along with the address.
type addressed struct {
	*raft.NetworkTransport
	appendRetrier
	candidacy
	resignation   *resignation
	election      *electionTimer
	inbound       *inbound
	transfers     *transfers
	confirmations *confirmations
	self          raft.ServerID
	awaitCommit   func(raft.ServerID, *raft.AppendEntriesRequest) error
}

// LocalAddr implements raft.Transport. Raft never dials it, but tells candidates and leaders apart by it: servers that
// bind to all interfaces would be one candidate, and could all win one term.
func (t addressed) LocalAddr() raft.ServerAddress { return at(t.self, t.NetworkTransport.LocalAddr()) }

func at(id raft.ServerID, a raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(string(id) + "@" + string(a))
}

// AppendEntriesPipeline implements raft.Transport, as do the following.
func (t addressed) AppendEntriesPipeline(id raft.ServerID, a raft.ServerAddress) (raft.AppendPipeline, error) {
	pipeline, err := t.NetworkTransport.AppendEntriesPipeline(id, at(id, a))
	if err != nil {
		return nil, err
	}
	pipeline = withholdingPipeline{newBufferedPipeline(pipeline), id, t.awaitCommit}
	pipeline = resigningPipeline{countedPipeline{pipeline, id, t.transfers}, t.resignation}
	return shorteningPipeline{pipeline}, nil
}

func (t addressed) AppendEntries(id raft.ServerID, a raft.ServerAddress, q *raft.AppendEntriesRequest,
	r *raft.AppendEntriesResponse) error {
	shorten(q)
	return t.sendWithRetry(id, q, r, func() error {
		if err := cmp.Or(t.awaitCommit(id, q), t.resignation.err()); err != nil {
			return err
		}
		round := t.confirmations.round.Load()
		err := t.NetworkTransport.AppendEntries(id, at(id, a), q, r)
		if err == nil && r.Success && isHeartbeat(q) {
			t.confirmations.accepted(id, q.Term, round)
		}
		return err
	})
}

func (t addressed) RequestVote(id raft.ServerID, a raft.ServerAddress, q *raft.RequestVoteRequest,
	r *raft.RequestVoteResponse) error {
	if err := cmp.Or(t.mayStand(), t.resignation.err()); err != nil {
		return err
	}
	return t.election.awaitVote(id, q.Term, func() error { return t.NetworkTransport.RequestVote(id, at(id, a), q, r) })
}

func (t addressed) RequestPreVote(id raft.ServerID, a raft.ServerAddress, q *raft.RequestPreVoteRequest,
	r *raft.RequestPreVoteResponse) error {
	t.election.reset()
	if err := cmp.Or(t.mayStand(), t.resignation.err()); err != nil {
		return err
	}
	err := t.NetworkTransport.RequestPreVote(id, at(id, a), q, r)
	for n := 0; err == nil && n < repeatsPerTimeout/2 && t.election.repeatsPreVote(q, r); n++ {
		*r = raft.RequestPreVoteResponse{}
		err = t.NetworkTransport.RequestPreVote(id, at(id, a), q, r)
	}
	if err == nil && r.Granted {
		t.election.preVoteGranted(id, q.Term)
	}
	return err
}

func (t addressed) InstallSnapshot(id raft.ServerID, a raft.ServerAddress, q *raft.InstallSnapshotRequest,
	r *raft.InstallSnapshotResponse, data io.Reader) error {
	return t.NetworkTransport.InstallSnapshot(id, at(id, a), q, r, data)
}

// streamLayer gives raft connections to the servers that it means, and from those that mean this one.
type streamLayer struct {
	StreamLayer
	ctx    context.Context // the plane's
	self   sharding.Incarnation
	logger *slog.Logger
	admit  func(conn net.Conn, meant bool) bool // nil: whoever means this server
}

// Dial implements raft.StreamLayer. The connection ends with the plane: raft
// would wait for answers of servers that are gone.
func (s *streamLayer) Dial(target raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	id, address, ok := strings.Cut(string(target), "@")
	server, err := sharding.ParseIncarnation(id)
	if err != nil || !ok {
		return nil, fmt.Errorf("invalid raft address %q: want UUID@host:port", target)
	}
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	dialed, err := s.DialRaft(ctx, server, address)
	if err != nil {
		return nil, err
	}
	conn := endingConn{dialed, context.AfterFunc(s.ctx, func() { _ = dialed.Close() })}
	err = conn.SetWriteDeadline(time.Now().Add(timeout))
	if err == nil {
		_, err = conn.Write(server[:])
	}
	if err == nil {
		err = conn.SetWriteDeadline(time.Time{})
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// endingConn is a connection that something else closes too, until it is closed.
type endingConn struct {
	net.Conn
	release func() bool
}

// Close implements net.Conn.
func (c endingConn) Close() error {
	c.release()
	return c.Conn.Close()
}

// Accept implements net.Listener.
func (s *streamLayer) Accept() (net.Conn, error) {
	conn, err := s.StreamLayer.Accept()
	if err != nil {
		return nil, err
	}
	return &meantConn{Conn: conn, layer: s}, nil
}

// meantConn is a connection that says first whom it is meant for.
type meantConn struct {
	net.Conn
	layer *streamLayer
	once  sync.Once
	err   error
}

// Read implements net.Conn; raft reads with one goroutine.
func (c *meantConn) Read(b []byte) (int, error) {
	c.once.Do(func() {
		var server sharding.Incarnation
		if _, c.err = io.ReadFull(c.Conn, server[:]); c.err != nil {
			return
		}
		meant := server == c.layer.self
		admitted := c.layer.admit == nil || c.layer.admit(c.Conn, meant)
		switch {
		case !meant:
			c.layer.logger.Debug("closed a raft connection intended for another server", "peer", c.RemoteAddr(),
				"for", server)
		case !admitted:
			c.layer.logger.Debug("closed a raft connection that is from another cluster or arrived before bootstrap",
				"peer", c.RemoteAddr())
		default:
			return
		}
		c.err = io.EOF
		_ = c.Close() // raft closes it too
	})
	if c.err != nil {
		return 0, c.err
	}
	return c.Conn.Read(b)
}
