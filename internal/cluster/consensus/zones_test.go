package consensus

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// inZones returns servers 1, 2 and so on, of which the first ones vote.
func inZones(voters int, zones ...string) (servers []raftServer, known []Server) {
	for i, zone := range zones {
		s := up(byte(i + 1))
		s.Zone = zone
		servers, known = append(servers, spareOf(byte(i+1)).withVote(i < voters)), append(known, s)
	}
	return servers, known
}

// From any start, and with a new leader at any step, the votes end up evenly spread. No step lowers the number of
// tolerated failures, or makes the quorum depend on a zone that it did not depend on.
func TestVotesSpreadOverZones(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		zones := rapid.SliceOfN(rapid.SampledFrom([]string{"", "x", "y", "z"}), 4, 10).Draw(rt, "zones")
		n := min(len(zones)-1|1, MaxVoters)
		servers, known := inZones(n, zones...)
		count := func() zoneVotes {
			return knownVoters(servers, byServer(known), func(Server) bool { return false }).byZone()
		}
		for step := 0; ; step++ {
			require.Less(rt, step, 2*n)
			before, leader := count(), rapid.SampledFrom(votersAfter(servers, change{})).Draw(rt, "leader")
			c := planChange(servers, known, leader, time.Second)
			if c.Op == noChange {
				break
			}
			require.NotEqual(rt, leader, c.ID)
			servers = c.apply(t, servers)
			require.Contains(rt, []int{n, n + 1}, len(votersAfter(servers, change{})))
			for zone, votes := range count() {
				require.LessOrEqual(rt, votes, max(before[zone], n/2))
			}
		}
		require.Len(rt, votersAfter(servers, change{}), n)
		spares := slices.DeleteFunc(slices.Clone(known), func(s Server) bool { return !isSpare(servers, s.ID) })
		for _, spare := range spares {
			for _, votes := range count() {
				require.LessOrEqual(rt, votes, count()[spare.Zone]+1)
			}
		}
	})
}

func TestReplacementKeepsTheZone(t *testing.T) {
	servers, known := inZones(3, "x", "y", "z", "x", "z")
	want := change{addVoter, sid(5), known[4].Address}
	c, err := planRemoval(servers, known, sid(3), (&machines{known: known}).live())
	require.NoError(t, err)
	require.Equal(t, want, c)
	known[2].Up, known[2].Gone = false, time.Minute
	require.Equal(t, want, planChange(servers, known, sid(1), time.Second))
}

func TestNoVoteMovesInAnUnsettledCluster(t *testing.T) {
	for name, disturb := range map[string]func([]Server){
		"a voter is down":            func(k []Server) { k[2].Up = false },
		"a voter has not registered": func(k []Server) { k[1].Registered = false },
		"the spare lags":             func(k []Server) { k[3].Ready = false },
	} {
		servers, known := inZones(3, "x", "x", "y", "z")
		disturb(known)
		require.Zero(t, planChange(servers, known, sid(1), time.Second), name)
	}
}
