package admin

import (
	"encoding/json"
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/judge"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/sharding"
)

// Who looks at a strategy sees the configuration that it runs with, as it would be given to a swap.
func TestViewShowsTheConfiguration(t *testing.T) {
	t.Parallel()
	nested := map[string]any{"a": []any{int64(1), 0.5}}
	for _, tc := range []struct {
		table map[string]any
		want  string
	}{
		{map[string]any{"zone": "z1", "low": int64(10), "of": nested}, `{"low":10,"of":{"a":[1,0.5]},"zone":"z1"}`},
		{nil, ""},
		{map[string]any{"share": math.Inf(1)}, ""}, // JSON has no word for it
	} {
		config, err := snapshotfile.EncodeConfig(tc.table)
		require.NoError(t, err)
		assert.Equal(t, tc.want, string(strategyView(swap.Status{Spec: protocol.StrategySpec{Config: config}}).Config))
	}
}

// The states that nodes tell one another are those that HTTP documents.
func TestViewKnowsTheStates(t *testing.T) {
	t.Parallel()
	assert.Equal(t, spec.StrategyActive, strategyView(swap.Status{State: swap.Active}).State)
	assert.Equal(t, spec.StrategyPreparing, strategyView(swap.Status{State: swap.Preparing}).State)
	assert.Equal(t, spec.StrategyMissing, strategyView(swap.Status{State: swap.Missing}).State)
	assert.Equal(t, spec.StrategyReverted, strategyView(swap.Status{State: swap.Reverted}).State)
	assert.Equal(t, spec.ShadowRunning, shadowView(&swap.Status{Shadow: &swap.Shadow{State: swap.Running}}).State)
	assert.Equal(t, spec.ShadowPreparing, shadowView(&swap.Status{Shadow: &swap.Shadow{State: swap.Preparing}}).State)
	assert.Equal(t, spec.ShadowMissing, shadowView(&swap.Status{Shadow: &swap.Shadow{State: swap.Missing}}).State)
}

func TestAGoalIsNotCurrentWhileCallsFail(t *testing.T) {
	s := swap.Status{Goal: &judge.Report{Measure: "shards"}, Findings: []finding.Finding{{Name: finding.FailedCall}}}
	assert.Regexp(t, "^unknown while calls fail; 0s ago: no node", strategyView(s).Goal.Summary)
}

type namedMap struct{ ShardMap }

func (namedMap) Record(t sharding.TypeName, id sharding.ShardID) protocol.ShardRecord {
	return protocol.ShardRecord{Name: fmt.Sprint(t, "-", id)}
}

func TestComparisonHasTheNamesOfShards(t *testing.T) {
	t.Parallel()
	s := swap.Status{Type: "camera"}
	require.NoError(t, json.Unmarshal([]byte(`{"Shadow":{"Last":{"Moves":[[{"Shard":3}],[{"Shard":7}]]}}}`), &s))
	last := (&strategyAPI{shardMap: namedMap{}}).view(s).Shadow.Last
	assert.Equal(t, []string{"camera-3", "camera-7"}, []string{last.Active[0].Name, last.Shadow[0].Name})
}
