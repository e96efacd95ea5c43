package consensus

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/droverhq/drover/sharding"
)

// labelled is like inZones. A zone may be followed by "-" if require forbids one type there, by "!" if it forbids all,
// and by "x" if raft.voters excludes the server.
func labelled(voters int, labels ...string) (servers []raftServer, known []Server) {
	servers, known = inZones(voters, labels...)
	for i, label := range labels {
		k, mark := &known[i], label[1:]
		k.Zone, k.Excluded, k.HoldsNothing = label[:1], mark == "x", mark == "!"
		if mark == "-" || mark == "!" {
			k.Forbidden = 1
		}
	}
	return servers, known
}

// settle makes changes and transfers until none is due. It returns the voters, and the fewest that there were.
func settle(t *testing.T, servers []raftServer, known []Server) (voters []sharding.Incarnation, fewest int) {
	leader, fewest := sid(1), len(votersAfter(servers, change{}))
	for range 4 * len(servers) {
		if c := planChange(servers, known, leader, time.Second); c.Op != noChange {
			require.NotEqual(t, leader, c.ID)
			servers = c.apply(t, servers)
			fewest = min(fewest, len(votersAfter(servers, change{})))
		} else if next := planSuccessors(servers, known, leader); next != nil {
			leader = next[0].ID
		} else {
			return votersAfter(servers, change{}), fewest
		}
	}
	require.Fail(t, "the votes keep moving")
	return nil, 0
}

func TestVotersFollowRules(t *testing.T) {
	for name, c := range map[string]struct {
		voters       int
		labels, want []string
	}{
		"spot nodes": {
			5, []string{"a", "a!", "b!", "c!", "b", "c"}, []string{"a", "a!", "b", "b!", "c"},
		},
		"the number stays":            {3, []string{"a", "b", "c", "a!", "b!"}, []string{"a", "a!", "b", "b!", "c"}},
		"one type is forbidden":       {3, []string{"a", "b-", "c-", "b"}, []string{"a", "b", "c-"}},
		"no zone gets a majority":     {3, []string{"a", "b", "c!", "a"}, []string{"a", "b", "c!"}},
		"unless the others are empty": {3, []string{"a", "b!", "c!", "a"}, []string{"a", "a", "b!"}},
		"a selector":                  {5, []string{"ax", "bx", "cx", "a", "b", "c"}, []string{"a", "b", "c"}},
		"a mistyped selector": {
			5, []string{"ax", "bx", "cx", "ax", "bx"}, []string{"ax", "bx", "cx", "ax", "bx"},
		},
		"too few match": {5, []string{"ax", "bx", "cx", "ax", "bx", "c"}, []string{"ax", "bx", "c"}},
	} {
		servers, known := labelled(c.voters, c.labels...)
		voters, _ := settle(t, servers, known)
		var got []string
		for _, id := range voters {
			got = append(got, c.labels[id[0]-1])
		}
		assert.ElementsMatch(t, c.want, got, name)
	}
}

// Only the selector lowers the number of voters, and never below three.
func TestPreferencesKeepTheNumberOfVoters(t *testing.T) {
	label := rapid.StringMatching(`[abc][-!x]?`)
	rapid.Check(t, func(rt *rapid.T) {
		labels := rapid.SliceOfN(label, 3, 9).Draw(rt, "labels")
		servers, known := labelled(VotersFor(len(labels)), labels...)
		matching := len(slices.DeleteFunc(slices.Clone(known), func(s Server) bool { return s.Excluded }))
		voters, fewest := settle(t, servers, known)
		want := VotersFor(max(matching, 3))
		if matching == 0 {
			want = VotersFor(len(labels))
		}
		require.Equal(rt, []int{want, want}, []int{len(voters), fewest})
		voters = slices.DeleteFunc(voters, func(id sharding.Incarnation) bool { return known[id[0]-1].Excluded })
		require.Len(rt, voters, min(matching, want))
	})
}

func TestAReplacementFollowsRules(t *testing.T) {
	servers, known := labelled(3, "a", "b", "c", "c!", "cx", "c")
	want := change{addVoter, sid(6), known[5].Address}
	c, err := planRemoval(servers, known, sid(3), (&machines{known: known}).live())
	require.NoError(t, err)
	require.Equal(t, want, c)

	servers, known = labelled(3, "a", "b", "c", "cx")
	known[2].Up, known[2].Gone = false, time.Minute
	require.Equal(t, change{addVoter, sid(4), known[3].Address}, planChange(servers, known, sid(1), time.Second),
		"an excluded server is better than no third vote")
}

func TestAVoterThatEndsDoesNotWaitForAnExcludedSpare(t *testing.T) {
	servers, known := labelled(5, "a", "b", "c", "a", "b", "cx")
	known[4].Ending = true
	require.Zero(t, planChange(servers, known, sid(1), time.Second))
	require.False(t, awaitsSpare(servers, known, sid(5), false))
}
