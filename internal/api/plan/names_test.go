package plan

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
	"github.com/droverhq/drover/strategies"
)

func TestPlansWithNames(t *testing.T) {
	state := withFleet(t, 6, 10, 100, true)
	for name, c := range map[string]struct {
		request     request
		want, after string
	}{
		"no change":      {request{}, "safe", "{6 10 10}"},
		"a worker":       {lose("n0"), "safe", "{5 12 12}"},
		"a drain":        {drain("n0"), "safe", "{5 12 12}"},
		"a zone":         {lose("zone=z0"), "unsafe down", "{4 12 13}"},
		"a drained zone": {drain("zone=z0"), "unsafe stuck", "{4 12 13}"},
		"more workers":   {request{Add: []spec.PlanAddition{{Count: 4}}}, "safe", "{10 6 6}"},
	} {
		c.request.Workers = "poller"
		v, err := Run(t.Context(), state, c.request, newTrial(t))
		require.NoError(t, err, name)
		assert.Equal(t, c.want, outcome(v), "%s: %v", name, v.Findings)
		assert.Equal(t, c.after, fmt.Sprint(v.Workers[0].After), name)
		typ := v.Types[slices.IndexFunc(v.Types, func(v spec.PlanTypeView) bool { return v.Type == "poller" })]
		assert.Equal(t, 60, typ.Shards, name)
		assert.Zero(t, typ.Now.Down.Count, name)
		if c.want != "safe" { // as explain would say it
			assert.Regexp(t, `shard "s\d+": .*no available worker may take it: worker \w+ does not match the name's `+
				`require = "zone=z0"`, v.Findings[0].Message, name)
		}
		if name == "a zone" {
			want := []string{"s1", "s3", "s5", "s7", "s9", "s31", "s33", "s35", "s37", "s39"}
			assert.Equal(t, want, typ.Recovered.Down.Names)
		}
	}
}

func TestRehearsalOfNamesPassesSoundStrategies(t *testing.T) {
	state := withFleet(t, 6, 10, 100, true)
	for _, name := range strategies.Names() {
		found, err := Rehearse(t.Context(), state, "poller", builtinSpec(name), newTrial(t))
		require.NoError(t, err, name)
		assert.Empty(t, found, name)
	}
	p := policy.Policy{
		Balance: []policy.Load{{Of: "cost"}}, Limit: []policy.Limit{{Of: "cost", Most: policy.Each(400), Hard: true}},
	}
	found, err := Rehearse(t.Context(), state, "poller", mine, withPolicy{newTrial(t), t, p})
	require.NoError(t, err)
	assert.Empty(t, found)
	p.Limit[0].Most = policy.Each(4000)
	found, err = Rehearse(t.Context(), withFleet(t, 90, 50, 1000, true), "poller", mine, withPolicy{newTrial(t), t, p})
	require.NoError(t, err)
	assert.Empty(t, found)
}

func TestRehearsalJudgesEachClass(t *testing.T) {
	isNext := func(s protocol.StrategySpec) bool { return s.Source == "next" }
	restless := altered{newTrial(t), isNext, func(in *pluginapi.Snapshot, r *coordinator.StrategyAnswered) {
		p := in.Placement()
		isNarrow := len(in.Candidates) > 1 && !slices.ContainsFunc(in.Nodes, func(n pluginapi.Node) bool {
			return n.Zone != "z1"
		})
		for i := range uint32(len(in.Owners)) {
			if owner := in.OwnerOf(i); p.Movable(i) && owner >= 0 && isNarrow {
				to := in.Candidates[(slices.Index(in.Candidates, owner)+1)%len(in.Candidates)]
				r.Plan.Moves = []pluginapi.Move{{Shard: i, Target: to}}
			}
		}
	}}
	found, err := Rehearse(t.Context(), withFleet(t, 6, 10, 100, true), "poller", builtinSpec("leastshard"), restless)
	require.NoError(t, err)
	require.Len(t, found, 1)
	assert.Equal(t, finding.NeverSettles, found[0].Name)
	assert.Contains(t, found[0].Detail, `"zone=z1"`)
}
