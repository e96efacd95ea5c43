package consensus

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// scriptedVoter is a voter whose two peers exist only as the requests that a test sends in their names.
type scriptedVoter struct {
	*server
	t      *testing.T
	client *raft.NetworkTransport
	// onWrite, if set, is called before each write of a term or a vote.
	onWrite atomic.Pointer[func(key string)]
}

type hookedIndex struct {
	types.MetaStore
	voter *scriptedVoter
}

func (i hookedIndex) SetStable(key, value []byte) error {
	if hook := i.voter.onWrite.Load(); hook != nil {
		(*hook)(string(key))
	}
	return i.MetaStore.SetStable(key, value)
}

func scriptedPeer(n byte) Server {
	return Server{ID: sharding.Incarnation{n}, Address: fmt.Sprint("never-dialed-", n)}
}

func newScriptedVoter(t *testing.T) *scriptedVoter {
	v := &scriptedVoter{t: t}
	v.server = &server{id: sharding.Incarnation{1}, dir: t.TempDir(), change: func(c Config) Config {
		c.Heartbeat = time.Hour // it never stands for election
		c.files = func(f types.SegmentFiler) types.SegmentFiler { return f }
		c.index = func(m types.MetaStore) types.MetaStore { return hookedIndex{m, v} }
		return c
	}}
	start(t, v.server)
	t.Cleanup(func() { require.NoError(t, v.Close()) })
	require.NoError(t, v.Bootstrap(t.Context(), Server{ID: v.id, Address: v.addr}, scriptedPeer(2), scriptedPeer(3)))
	l := bubble.Listen(t, "127.0.0.1:0")
	stream := &streamLayer{
		StreamLayer: onNetwork{l, bubble.Network(t, "peer")}, ctx: t.Context(), logger: slog.New(slog.DiscardHandler),
	}
	v.client = raft.NewNetworkTransport(stream, 0, 20*time.Second, io.Discard)
	t.Cleanup(func() { v.client.Close() })
	return v
}

func (v *scriptedVoter) target() (raft.ServerID, raft.ServerAddress) {
	id := raft.ServerID(v.id.String())
	return id, at(id, raft.ServerAddress(v.addr))
}

func headerOf(peer byte) raft.RPCHeader {
	id := []byte(scriptedPeer(peer).ID.String())
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: id, Addr: id}
}

// appendFrom reports whether the voter accepts a request. One with only a term is a heartbeat.
func (v *scriptedVoter) appendFrom(peer byte, q raft.AppendEntriesRequest) bool {
	id, address := v.target()
	q.RPCHeader = headerOf(peer)
	var r raft.AppendEntriesResponse
	return v.client.AppendEntries(id, address, &q, &r) == nil && r.Success
}

func (v *scriptedVoter) votesFor(peer byte, q raft.RequestVoteRequest) bool {
	id, address := v.target()
	q.RPCHeader, q.LeadershipTransfer = headerOf(peer), true // also while it knows a leader
	var r raft.RequestVoteResponse
	return v.client.RequestVote(id, address, &q, &r) == nil && r.Granted
}

func (v *scriptedVoter) installsFrom(peer byte, term, index uint64) bool {
	id, address := v.target()
	var r raft.InstallSnapshotResponse
	q := raft.InstallSnapshotRequest{RPCHeader: headerOf(peer), SnapshotVersion: raft.SnapshotVersionMax, Term: term,
		LastLogIndex: index, LastLogTerm: term, ConfigurationIndex: 1,
		Configuration: raft.EncodeConfiguration(v.raft.GetConfiguration().Configuration())}
	return v.client.InstallSnapshot(id, address, &q, &r, bytes.NewReader(nil)) == nil && r.Success
}

// holdWrite makes the next write of a key wait until release is called. held is closed once it waits.
func (v *scriptedVoter) holdWrite(key string) (held <-chan struct{}, release func()) {
	waits, released := make(chan struct{}), make(chan struct{})
	var used atomic.Bool
	v.onWrite.Store(new(func(written string) {
		if written == key && !used.Swap(true) {
			close(waits)
			<-released
		}
	}))
	return waits, func() { close(released) }
}

func inBackground(f func() bool) <-chan bool {
	result := make(chan bool, 1)
	go func() { result <- f() }()
	return result
}

// A heartbeat of term 2 and a request for a vote in term 3 overlap. The voter ends in term 3.
func TestHeartbeatDoesNotLowerTheTerm(t *testing.T) {
	bubble.Test(t, testHeartbeatDoesNotLowerTheTerm)
}

func testHeartbeatDoesNotLowerTheTerm(t *testing.T) {
	v := newScriptedVoter(t)
	held, release := v.holdWrite("CurrentTerm")
	heartbeat := inBackground(func() bool { return v.appendFrom(2, raft.AppendEntriesRequest{Term: 2}) })
	<-held
	vote := inBackground(func() bool {
		return v.votesFor(3, raft.RequestVoteRequest{Term: 3, LastLogIndex: 1, LastLogTerm: 1})
	})
	select {
	case <-vote:
		t.Error("the vote overtook the write of an older term")
	case <-time.After(200 * time.Millisecond):
		defer func() { require.True(t, <-vote) }()
	}
	release()
	<-heartbeat
	require.True(t, v.votesFor(3, raft.RequestVoteRequest{Term: 3, LastLogIndex: 1, LastLogTerm: 1}))
	require.False(t, v.appendFrom(2, raft.AppendEntriesRequest{Term: 2}))
}

// Heartbeats of the current term are answered while Raft's main goroutine waits for the disk.
func TestHeartbeatBypassesTheDisk(t *testing.T) { bubble.Test(t, testHeartbeatBypassesTheDisk) }

func testHeartbeatBypassesTheDisk(t *testing.T) {
	v := newScriptedVoter(t)
	require.True(t, v.appendFrom(2, raft.AppendEntriesRequest{Term: 2}))
	held, release := v.holdWrite("LastVoteCand")
	vote := inBackground(func() bool {
		return v.votesFor(2, raft.RequestVoteRequest{Term: 2, LastLogIndex: 1, LastLogTerm: 1})
	})
	<-held
	answered := v.appendFrom(2, raft.AppendEntriesRequest{Term: 2})
	release()
	require.True(t, answered)
	require.True(t, <-vote)
}
