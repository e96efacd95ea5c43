package consensus

import (
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// slowVotes takes longer than any ordinary election for each write of a vote.
type slowVotes struct {
	types.MetaStore
	slow *atomic.Bool
}

func (s slowVotes) SetStable(key, value []byte) error {
	if s.slow.Load() {
		bubble.Sleep(450 * time.Millisecond)
	}
	return s.MetaStore.SetStable(key, value)
}

func TestElectionWaitsForSlowDisks(t *testing.T) {
	for _, disks := range []int{1, 2} {
		bubble.Run(t, fmt.Sprint(disks), func(t *testing.T) {
			var slow [3]atomic.Bool
			servers := threeVoters(t, func(i int, c Config) Config {
				c.files = func(f types.SegmentFiler) types.SegmentFiler { return f }
				c.index = func(m types.MetaStore) types.MetaStore { return slowVotes{m, &slow[i]} }
				return c
			})
			leader := (&committer{t: t}).commit(1, servers...)
			rest := followersOf(leader, servers)
			defer closeAll(t, rest)
			for _, s := range rest[:disks] {
				slow[s.id[0]-1].Store(true)
			}
			for _, s := range rest {
				eventually(t, "it knows all voters", func() bool { return len(s.rec.log()) > 0 })
			}
			require.NoError(t, leader.Close())
			(&committer{t: t}).commit(1, rest...)
		})
	}
}

func TestFailedVoteEndsAnExtendedTimeout(t *testing.T) {
	bubble.Test(t, testFailedVoteEndsAnExtendedTimeout)
}

func testFailedVoteEndsAnExtendedTimeout(t *testing.T) {
	servers := threeVoters(t, func(_ int, c Config) Config { return c })
	defer closeAll(t, servers)
	s := (&committer{t: t}).commit(1, servers...)
	s.election.preVoted.Store(raft.ServerID("voter"), uint64(9))
	s.election.allow(maxVoteTime)
	require.Error(t, s.election.awaitVote("voter", 9, func() error { return io.EOF }))
	require.Equal(t, s.cfg.Heartbeat, s.raft.ReloadableConfig().ElectionTimeout)
}

func TestPreVoteEndsAnExtendedTimeout(t *testing.T) {
	bubble.Test(t, testPreVoteEndsAnExtendedTimeout)
}

func testPreVoteEndsAnExtendedTimeout(t *testing.T) {
	servers := threeVoters(t, func(_ int, c Config) Config { return c })
	last := (&committer{t: t}).commit(1, servers...)
	defer closeAll(t, []*server{last})
	closeAll(t, followersOf(last, servers))
	eventually(t, "nobody leads", func() bool { _, _, known := last.Leader(); return !known })
	last.election.allow(last.cfg.Heartbeat)
	eventually(t, "the timeout is reset", func() bool {
		return last.raft.ReloadableConfig().ElectionTimeout == last.cfg.Heartbeat
	})
}

// wildcard is a listener that is bound to all interfaces, and so has the same address on every machine.
type wildcard struct{ StreamLayer }

func (wildcard) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv6unspecified, Port: 7947} }

// Raft grants a second vote in one term if the candidate is the one that it has stored.
func TestVotesTellCandidatesWithOneBindAddressApart(t *testing.T) {
	bubble.Test(t, testVotesTellCandidatesWithOneBindAddressApart)
}

func testVotesTellCandidatesWithOneBindAddressApart(t *testing.T) {
	servers := threeVoters(t, func(_ int, c Config) Config { c.Stream = wildcard{c.Stream}; return c })
	ownVote := func(among []*server) (*server, string) {
		leader := (&committer{t: t}).commit(1, among...)
		vote, err := leader.log.Get([]byte("LastVoteCand"))
		require.NoError(t, err)
		return leader, string(vote)
	}
	first, forFirst := ownVote(servers)
	rest := followersOf(first, servers)
	defer closeAll(t, rest)
	for _, s := range rest {
		eventually(t, "it knows all voters", func() bool { return len(s.rec.log()) > 0 })
	}
	require.NoError(t, first.Close())
	_, forSecond := ownVote(rest)
	require.NotEqual(t, forFirst, forSecond)
}
