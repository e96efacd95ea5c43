package lab_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
	"github.com/droverhq/drover/strategies/leastshard"
)

type fiveEach struct{}

func (fiveEach) Policy(*policy.Config) policy.Policy {
	return policy.Policy{Limit: []policy.Limit{{Name: "five", Of: policy.Shards, Most: policy.Each(5), Hard: true}}}
}

// careless states a policy's terms, but decides without them.
type careless struct {
	pluginapi.Strategy
	pluginapi.TermStater
}

func TestHardLimitIsJudged(t *testing.T) {
	settle := func(s pluginapi.Strategy) *lab.Run {
		c := lab.NewCluster(3, 12).Even().Stoppable()
		run, err := lab.Simulate(t.Context(), lab.Native("five", s), c, lab.Options{
			Rounds: 200, Settle: &lab.Settle{}, Events: []lab.Event{{Round: 2, Kind: lab.Crash, Node: "c"}},
		})
		require.NoError(t, err)
		assert.Len(t, run.End.Homeless(), 2)
		return run
	}
	assert.Empty(t, settle(policy.Strategy[fiveEach]{}).Findings, "shards may wait for room")

	wrong := careless{leastshard.Strategy{}, policy.Strategy[fiveEach]{}}
	findings := settle(wrong).Findings
	require.NotEmpty(t, findings)
	assert.Contains(t, findings[0].Detail, `hard Limit "five"`)

	a, err := lab.Native("five", wrong).Allocate(t.Context(), lab.NewCluster(2, 12), nil)
	require.NoError(t, err)
	assert.ErrorContains(t, a.Err, `hard Limit "five"`)
}

func TestInputFilesSayWhetherShardsAreStoppable(t *testing.T) {
	text, err := lab.NewCluster(2, 2).Stoppable().MaxShards(7).MarshalJSON()
	require.NoError(t, err)
	file, err := snapshotfile.Parse(text)
	require.NoError(t, err)
	assert.True(t, file.Snapshot.Stoppable)
	assert.EqualValues(t, 7, file.Snapshot.MaxShards)

	_, err = snapshotfile.FromTree(map[string]any{"stoppable": []any{}})
	assert.ErrorContains(t, err, "want true or false")
}
