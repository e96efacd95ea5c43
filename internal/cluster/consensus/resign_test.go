package consensus

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

func followersOf(leader *server, servers []*server) []*server {
	return slices.DeleteFunc(slices.Clone(servers), func(s *server) bool { return s == leader })
}

func closeAll(t *testing.T, servers []*server) {
	t.Helper()
	for _, s := range servers {
		assert.NoError(t, s.Close())
	}
}

func TestResignsOnlyToAVoter(t *testing.T) { bubble.Test(t, testResignsOnlyToAVoter) }

func testResignsOnlyToAVoter(t *testing.T) {
	servers := threeVoters(t, func(_ int, c Config) Config { return c })
	defer closeAll(t, servers)
	leader, stranger := (&committer{t: t}).commit(1, servers...), sharding.Incarnation{0xff}
	leader.resign(coordinator.TransferLeadership{To: []sharding.Incarnation{stranger}})
	assert.NoError(t, leader.resignation.err())

	heir := followersOf(leader, servers)[1]
	eventually(t, "the chosen voter leads", func() bool {
		if l := leaderOf(servers); l != nil && l != heir {
			l.resign(coordinator.TransferLeadership{To: []sharding.Incarnation{stranger, heir.id}})
		}
		return heir.rec.leads()
	})
}

// noTransfers drops the request with which Raft hands over, and nothing else.
type noTransfers struct{ StreamLayer }

type noTransferConn struct{ net.Conn }

func (s noTransfers) DialRaft(ctx context.Context, to sharding.Incarnation, address string) (net.Conn, error) {
	c, err := s.StreamLayer.DialRaft(ctx, to, address)
	return noTransferConn{c}, err
}

func (c noTransferConn) Write(b []byte) (int, error) {
	const timeoutNow = 3 // the first byte of a request is its type
	if len(b) > len(sharding.Incarnation{}) && b[0] == timeoutNow {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func TestFailedTransferForcesAnElection(t *testing.T) {
	bubble.Test(t, testFailedTransferForcesAnElection)
}

func testFailedTransferForcesAnElection(t *testing.T) {
	servers := threeVoters(t, func(_ int, c Config) Config { c.Stream = noTransfers{c.Stream}; return c })
	defer closeAll(t, servers)
	leader := (&committer{t: t}).commit(1, servers...)
	for _, s := range servers {
		eventually(t, "it knows all voters", func() bool { return len(s.rec.log()) > 0 })
	}
	term := leader.Term()
	leader.resign(coordinator.TransferLeadership{})
	eventually(t, "there is an election", func() bool { l := leaderOf(servers); return l != nil && l.Term() > term })
}

func TestSlowLeaderStaysIfItsVoteIsNeeded(t *testing.T) {
	bubble.Test(t, testSlowLeaderStaysIfItsVoteIsNeeded)
}

func testSlowLeaderStaysIfItsVoteIsNeeded(t *testing.T) {
	var log lockedBuffer
	servers := threeVoters(t, func(_ int, c Config) Config {
		c.Logger = slog.New(slog.NewTextHandler(&log, nil))
		return c
	})
	defer closeAll(t, servers)
	leader := (&committer{t: t}).commit(1, servers...)
	only := []sharding.Incarnation{followersOf(leader, servers)[0].id}
	leader.resign(coordinator.TransferLeadership{To: only, Optional: true})
	assert.Zero(t, log.count("gives up leadership"))
}

func TestUrgedElectionDoesNotCountAsAStepOfARunningTransfer(t *testing.T) {
	bubble.Test(t, testUrgedElectionDoesNotCountAsAStepOfARunningTransfer)
}

func testUrgedElectionDoesNotCountAsAStepOfARunningTransfer(t *testing.T) {
	servers := threeVoters(t, func(_ int, c Config) Config { c.Stream = noTransfers{c.Stream}; return c })
	defer closeAll(t, servers)
	leader := (&committer{t: t}).commit(1, servers...)
	term, successor := leader.Term(), followersOf(leader, servers)[0]
	targets := []raftServer{{ID: successor.id, Address: successor.addr}}
	_, err := leader.transfers.begin(term, targets) // and its caller stops waiting
	assert.NoError(t, err)
	assert.False(t, leader.urgeElection(term, targets[0]))
	leader.transfers.end(term, targets, context.DeadlineExceeded)
	_, err = leader.transfers.begin(term, targets)
	assert.ErrorIs(t, err, errTargetBehind)
}
