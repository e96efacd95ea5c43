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
	require.True(t, v.appendFrom(3, raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1,
		Entries: []*raft.Log{{Index: 2, Term: 2, Type: raft.LogNoop}}}))
	assert.False(t, v.votesFor(8, raft.RequestVoteRequest{Term: 3, LastLogIndex: 9, LastLogTerm: 1}), "an old log")

	ahead := raft.RequestVoteRequest{Term: 3, LastLogIndex: 5, LastLogTerm: 2}
	assert.True(t, v.votesFor(8, ahead))
	for _, other := range []byte{2, 3, 9} {
		assert.False(t, v.votesFor(other, ahead), "a second vote, for %d", other)
	}
	assert.True(t, v.votesFor(8, ahead), "the same vote again")
}
