package judge

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
)

// gpu needs a node with that role for shard 0.
type gpu struct{ policy.Strategy[gpu] }

func (gpu) Policy(*policy.Config) policy.Policy {
	return policy.Policy{Require: []policy.Rule{{
		Shards: func(shard uint32) bool { return shard == 0 },
		Nodes:  func(n *pluginapi.Node) bool { return n.HasRole("gpu") },
	}}}
}

func TestAShardMayWaitOnlyWhileNoPermittedNodeIsUp(t *testing.T) {
	for _, replaces := range []bool{false, true} {
		for role, want := range map[string]finding.Name{"cpu": "", "gpu": finding.Unallocated} {
			j, in := judgeOf(t, gpu{}), cluster(2, 1)
			j.Replaces, in.Owners[0], in.Nodes[1].Roles = replaces, pluginapi.NoOwner, []string{role}
			j.Called(&coordinator.AskStrategy{Op: pluginapi.OpAllocate, Input: in, Shards: []uint32{0}},
				&coordinator.StrategyAnswered{Homes: pluginapi.Homes{Nodes: []int{pluginapi.NoTarget}}})
			assert.Equal(t, want, j.settled(in).Name, "%s, %v", role, replaces)
		}
	}
}

func TestANewPolicyMustPermitSomeNodeForARunningShard(t *testing.T) {
	j := judgeOf(t, gpu{})
	j.Replaces = true
	assert.Equal(t, finding.Unallocated, j.settled(cluster(1, 1)).Name)
}
