package search

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
)

// seats has a limit that generated metrics are far below.
type seats struct{ policy.Strategy[seats] }

func (seats) Policy(*policy.Config) policy.Policy {
	return policy.Policy{
		Balance: []policy.Load{{Of: "cpu"}}, Limit: []policy.Limit{{Of: "mem", Most: policy.Each(5_000_000)}},
	}
}

// withoutPairs makes only single moves.
type withoutPairs struct{ seats }

func (w withoutPairs) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	plan, err := w.seats.Rebalance(s)
	if slices.ContainsFunc(plan.Moves, func(m pluginapi.Move) bool { return isOfPair.MatchString(m.Reason) }) {
		return pluginapi.Plan{Memo: s.Memo}, err
	}
	return plan, err
}

var isOfPair = regexp.MustCompile("places|room")

func TestFullHistoriesShowASearchWithoutPairs(t *testing.T) {
	if testing.Short() {
		t.Skip("plays many histories")
	}
	stuck := func(strategy pluginapi.Strategy) (histories int) {
		s, o := &searcher{ctx: t.Context(), strategy: lab.Native("seats", strategy)}, Options{}
		profiles, err := s.profiles(&o)
		require.NoError(t, err)
		for seed := uint64(2); seed < 80; seed += fullEvery {
			h, err := s.historyOf(seed, profiles, &o)
			require.NoError(t, err)
			h.steps = h.steps[:1]
			out := s.play(h, nil)
			require.NoError(t, out.err)
			if strings.Contains(strings.Join(out.goal.unmet, ""), "far above their share") {
				histories++
			}
		}
		return histories
	}
	with, without := stuck(seats{}), stuck(withoutPairs{})
	t.Logf("stuck far from even in %d histories, and in %d without pairs", with, without)
	require.Greater(t, without, 2*with)
}
