package plan

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/simulator/model"
)

// A node or zone is a single point of failure exactly if the plan for its loss is unsafe.
func TestSinglePointsAgreeWithPlans(t *testing.T) {
	for _, c := range []cluster{
		pairs, triples, {nodes: 4, shards: 2}, {nodes: 2, shards: 4, standby: 1},
		{nodes: 5, shards: 1, standby: 1, minimum: 2},
	} {
		s := c.simulate(t)
		state, d := c.stateOf(t, s), NewDomains(s.State.Members())
		quorum, kv := d.Quorum(state.Leader.Voters), d.Type("kv", func(yield func(*protocol.ShardRecord) bool) {
			s.Shards(func(_ *model.Type, r *protocol.ShardRecord) bool { return yield(r) })
		})
		check := func(term string, reported bool) {
			v, err := Run(t.Context(), state, lose(term), newTrial(t))
			require.NoError(t, err)
			assert.Equal(t, v.Verdict == spec.PlanUnsafe, reported, "%+v without %s", c, term)
		}
		for _, n := range s.Nodes {
			check(string(n.Member.Node), slices.Contains(slices.Concat(quorum.Nodes, kv.Nodes), n.Member.Node))
			check("zone="+n.Info.Zone, slices.Contains(slices.Concat(quorum.Zones, kv.Zones), n.Info.Zone))
		}
	}
}

func TestOnlyHostIsASinglePoint(t *testing.T) {
	members := cluster{nodes: 2, shards: 1, inMemory: true}.simulate(t).State.Members()
	assert.Zero(t, NewDomains(members).Type("kv", nil).Count())
	members[1].Draining = true
	assert.Equal(t, 2, NewDomains(members).Type("kv", nil).Count(), "the node and its zone")
	assert.Zero(t, NewDomains(members[:1]).Type("kv", nil).Count(), "a cluster of one node")
}
