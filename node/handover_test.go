package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// Machines are replaced one after the other, each old one ended by SIGTERM once the new one is up, without a pause:
// the cluster goes on, and none of the first is left. Who ends has given its vote to the new one before it is gone.
func TestReplacedOneByOne(t *testing.T) { bubble.Test(t, testReplacedOneByOne) }

func testReplacedOneByOne(t *testing.T) {
	f := newFleet(t)
	leader, follower, third := threeVoters(f)
	first := []sharding.Incarnation{leader.server, follower.server, third.server}
	for i, old := range []*member{follower, leader, third} {
		m := f.start(f.config(fmt.Sprint("new-", i)))
		require.Eventually(t, func() bool { return m.raft.Applied() > 0 }, patience, poll, "it is taken in")
		require.NoError(t, f.stop(old))
		assert.Len(t, old.log.lines("this node is stopping, and is not a voter: 3 of 3 voters stay up"), 1, "%s",
			old.log.tail())
	}
	now := f.leader()
	voters, err := now.raft.VoterIDs()
	require.NoError(t, err)
	assert.Len(t, voters, 3)
	for _, id := range first {
		assert.False(t, slices.Contains(voters, id), "one of the first still votes")
	}
	now.add(t, "still", 1)
}

// An old one that ends before the new one is there keeps its vote until then; a plain restart moves none.
func TestReplacedAfterItsEnd(t *testing.T) { bubble.Test(t, testReplacedAfterItsEnd) }

func testReplacedAfterItsEnd(t *testing.T) {
	f := newFleet(t)
	leader, follower, third := threeVoters(f)
	before, err := leader.raft.VoterIDs()
	require.NoError(t, err)
	require.NoError(t, f.stop(third))
	said := third.log.lines("remains a voter: 2 of 3 voters stay up, and one more failure loses " +
		"the quorum")
	assert.Len(t, said, 1, "%s", third.log.tail())
	f.start(third.cfg)
	f.settled()
	after, err := leader.raft.VoterIDs()
	require.NoError(t, err)
	assert.ElementsMatch(t, before, after, "a restart has moved a seat")

	require.NoError(t, f.stop(follower))
	m := f.start(f.config("new"))
	require.Eventually(t, func() bool {
		v, err := leader.raft.VoterIDs()
		return err == nil && len(v) == 3 && slices.Contains(v, m.server) && !slices.Contains(v, follower.server)
	}, patience, poll, "the new one takes the seat of the one that has ended")
}

// All nodes end and come back at other addresses, those of gossip too: they elect a leader, keep their votes, and
// raft's configuration follows.
func TestAllReturnElsewhere(t *testing.T) { bubble.Test(t, testAllReturnElsewhere) }

func testAllReturnElsewhere(t *testing.T) {
	f := newFleet(t)
	leader, _, _ := threeVoters(f)
	before, err := leader.raft.VoterIDs()
	require.NoError(t, err)
	leader.add(t, "x", 1)
	old := f.all()
	for _, m := range old {
		m.cancel()
	}
	for _, m := range old {
		require.NoError(t, f.stop(m))
	}
	for _, m := range old {
		again := *m.cfg
		again.Gossip.Join = nil // those that are there now
		f.start(&again)
	}
	f.settled()
	leader = f.leader()
	after, err := leader.raft.VoterIDs()
	require.NoError(t, err)
	assert.ElementsMatch(t, before, after)
	leader.add(t, "x", 1)
}

// On a lone node an entity that does not end holds the end up for as long as a handoff may take, and no longer.
// Meanwhile its shards get no new home: there is no other node.
func TestEntityThatHangsOnALoneNode(t *testing.T) {
	bubble.Test(t, testEntityThatHangsOnALoneNode)
}

func testEntityThatHangsOnALoneNode(t *testing.T) {
	f := newFleet(t)
	f.hang = make(chan struct{})
	c := f.config("a")
	c.ShutdownTimeout, c.Sharding.HandoffTimeout = 2*patience, 2*time.Second
	c.Types[0].Place = config.PlaceEager
	a := f.start(c)
	a.add(t, accountOn(0), 1)
	for s := range sharding.ShardID(numShards) {
		require.Eventually(
			t,
			func() bool { return a.home(s).State == protocol.Homed },
			patience,
			poll,
			"all are placed",
		)
	}
	homed := " got an owner"
	before := len(a.log.lines(homed))
	require.Positive(t, before)
	require.NoError(t, f.stop(a), "within less than shutdown_timeout")
	close(f.hang)
	assert.Len(t, a.log.lines(homed), before, "shards are placed again on a node that ends")
	assert.NotEmpty(t, a.log.lines("no entity has stopped for 2s (sharding.handoff_timeout), and 1 are left"))
}

// Of two coordinators one votes. It ends by SIGTERM, and the other one votes and leads in its place; when it is back
// it is the spare.
func TestTheOnlyVoterEnds(t *testing.T) { bubble.Test(t, testTheOnlyVoterEnds) }

func testTheOnlyVoterEnds(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	b := f.start(f.config("b"))
	f.settled()
	require.NoError(t, f.stop(a))
	require.Eventually(t, b.raft.Leads, patience, poll, "%s", a.log.tail())
	awaitVoters(f, b, 1)
	b.add(t, "still", 1)
	f.start(a.cfg)
	f.settled()
	b.add(t, "still", 1)
	require.True(t, b.raft.Leads())
}
