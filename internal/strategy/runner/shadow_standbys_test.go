package runner

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/pluginapi"
)

// Answers that differ only in their standbys differ; the order of standbys does not count.
func TestShadowComparesStandbys(t *testing.T) {
	a := coordinator.AskStrategy{Op: pluginapi.OpRebalance, Input: input(4)}
	plan := func(moves ...pluginapi.StandbyMove) *host.Decision {
		return &host.Decision{Plan: pluginapi.Plan{Standbys: moves}}
	}
	x, y := pluginapi.StandbyMove{Shard: 3, From: 1, To: 2}, pluginapi.StandbyMove{Shard: 4, From: 2, To: 0}
	require.False(t, compare(a, plan(x, y), plan(y, x)).differs())
	d := compare(a, plan(x), plan(y, x))
	require.True(t, d.differs())
	require.Equal(t, [2][]Move{nil, {{Shard: 4, From: "node-002", To: "node-000"}}}, d.Standbys)

	a.Op, a.Shards = pluginapi.OpAllocate, []uint32{7}
	homes := func(standbys ...int) *host.Decision {
		return &host.Decision{Homes: pluginapi.Homes{Nodes: []int{0}, Standbys: [][]int{standbys}}}
	}
	require.False(t, compare(a, homes(1, 2), homes(2, 1)).differs())
	d = compare(a, homes(1, 2), homes(2))
	require.True(t, d.differs())
	require.Equal(t, [2][]Move{{{Shard: 7, To: "node-001"}}, nil}, d.Standbys)
}
