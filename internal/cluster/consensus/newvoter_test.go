package consensus

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// A voter is down while a new server replaces another voter. Then the leader dies for good. The voter that returns and
// the new one are a majority, though the former has never heard of the latter, or knows it only as a spare.
func TestVoterMissesAChangeOfVoters(t *testing.T) {
	for name, knownAsSpare := range map[string]bool{"unknown": false, "spare": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { testVoterMissesAChangeOfVoters(t, knownAsSpare) })
		})
	}
}

func testVoterMissesAChangeOfVoters(t *testing.T, knownAsSpare bool) {
	old := threeVoters(t, func(_ int, c Config) Config { c.Heartbeat = calm; return c })
	added := &server{id: sharding.Incarnation{4}, dir: t.TempDir(), change: old[0].change}
	start(t, added)
	all := append(slices.Clone(old), added)
	if knownAsSpare {
		tell(knownAs(all...), all...)
		eventually(t, "a spare", func() bool { ids, _ := added.Servers(); return len(ids) == 4 })
	}
	c := &committer{t: t}
	leader := c.commit(1, old...)
	lagging, leaving := without(old, leader)[0], without(old, leader)[1]
	eventually(t, "it has the old voters", func() bool { return c.on(lagging) })
	require.NoError(t, lagging.Close())

	known := knownAs(all...) // membership has not noticed
	known[slices.Index(all, leaving)].Leaving = true
	tell(known, leader)
	eventually(t, "the new server has joined", func() bool { ids, _ := added.Servers(); return len(ids) == 4 })
	eventually(t, "the vote has moved", func() bool { return leader.Remove(t.Context(), leaving.id) == nil })
	voters, err := leader.VoterIDs()
	require.NoError(t, err)
	require.ElementsMatch(t, []sharding.Incarnation{leader.id, lagging.id, added.id}, voters)
	require.NoError(t, leaving.Close())
	require.NoError(t, leader.Close())

	start(t, lagging)
	eventually(t, "the new voter leads", added.rec.leads)
	c.commit(1, lagging, added)
	eventually(t, "the other one catches up", func() bool { return c.on(lagging) })
	require.NoError(t, lagging.Close())
	require.NoError(t, added.Close())
}

// A candidate that the voter does not know needs a current log like any other, and a term has only one vote.
func TestVoteForAnUnknownCandidate(t *testing.T) { bubble.Test(t, testVoteForAnUnknownCandidate) }

func testVoteForAnUnknownCandidate(t *testing.T) {
	v := newScriptedVoter(t)
	grants := func(peer byte, change func(*raft.RequestVoteRequest)) bool {
		q := raft.RequestVoteRequest{RPCHeader: headerOf(peer), Term: 3, LastLogIndex: 5, LastLogTerm: 2}
		q.Addr = []byte(at(raft.ServerID(q.ID), "[::]:7000"))
		change(&q)
		id, address := v.target()
		var r raft.RequestVoteResponse
		return v.client.RequestVote(id, address, &q, &r) == nil && r.Granted
	}
	assert.False(t, grants(8, func(q *raft.RequestVoteRequest) { q.LeadershipTransfer = true }), "a late transfer")
	assert.False(t, grants(8, func(q *raft.RequestVoteRequest) { q.Addr = []byte("[::]:7000") }), "a shared address")
	assert.EqualValues(t, 1, v.Term())
	assert.False(t, grants(8, func(q *raft.RequestVoteRequest) { q.LastLogTerm = 0 }), "an old log")

	unchanged := func(*raft.RequestVoteRequest) {}
	assert.True(t, grants(8, unchanged))
	for _, other := range []byte{2, 3, 9} {
		assert.False(t, grants(other, unchanged), "a second vote, for %d", other)
	}
	assert.True(t, grants(8, unchanged), "the same vote again")
}
