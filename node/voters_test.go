//go:build unix

package node

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// startSpotFleet starts nodes in turn. Those whose names begin with s have the tag spot.
func startSpotFleet(f *fleet, rule, voters string, names ...string) {
	for _, name := range names {
		cfg := f.config(name)
		cfg.Types[0].Require = rule
		cfg.Raft.Voters = voters
		if name[0] == 's' {
			cfg.Tags = map[string]string{"example.com/spot": "true"}
		}
		f.start(cfg)
		f.settled()
	}
}

// awaitVoterNames waits until the voters begin with these letters, and a warning is there or not.
func awaitVoterNames(t *testing.T, f *fleet, want string, warns bool) {
	t.Helper()
	require.Eventually(t, func() bool {
		v, err := f.all()[0].admin.Members(t.Context())
		var voters []byte
		for _, m := range v.Members {
			if m.Voter {
				voters = append(voters, m.Name[0])
			}
		}
		slices.Sort(voters)
		return err == nil && string(voters) == want && strings.Contains(strings.Join(v.Warnings, ""), "vote") == warns
	}, patience, poll)
}

func TestVotesLeaveNodesThatMayHoldNoReplica(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		startSpotFleet(f, "!example.com/spot", "", "a", "b", "s1", "s2", "s3")
		awaitVoterNames(t, f, "absss", true)
		startSpotFleet(f, "!example.com/spot", "", "c")
		awaitVoterNames(t, f, "abcss", false)
	})
}

// The first node leads, so it has to hand that over before it can lose its vote.
func TestASelectorRestrictsTheVoters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		startSpotFleet(f, "", "!example.com/spot", "s1", "s2", "a", "b")
		awaitVoterNames(t, f, "abs", true)
		startSpotFleet(f, "", "!example.com/spot", "c")
		awaitVoterNames(t, f, "abc", false)
	})
}
