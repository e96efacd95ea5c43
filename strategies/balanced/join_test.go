package balanced_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/balanced"
	"github.com/droverhq/drover/strategies/leastshard"
)

// When 100 nodes join 1,000, each gets its share within 15 % in at most twice the rounds that leastshard takes.
func TestManyNodesJoin(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates 1,100 nodes")
	}
	const old, joining, shards = 1000, 100, 100_000
	load := smooth(even(cluster(1, shards), 100, 50*mib)).Load
	lacks := func(n lab.NodeShare) bool {
		return strings.HasPrefix(n.Node, "new") && math.Abs(float64(n.Shards)*(old+joining)/shards-1) > 0.15
	}
	rounds := func(s pluginapi.Strategy, most int) int {
		o := lab.Options{Rounds: most, Workload: func(int) (_, _ pluginapi.ShardLoads) { return load, load }}
		for i := range joining {
			o.Events = append(o.Events, lab.Event{Round: 1, Kind: lab.Join, Node: fmt.Sprint("new", i)})
		}
		run, err := lab.Simulate(t.Context(), lab.Native("strategy", s), lab.NewCluster(old, shards).Even(), o)
		require.NoError(t, err)
		i := slices.IndexFunc(run.Rounds, func(r lab.Round) bool { return !slices.ContainsFunc(r.Nodes, lacks) })
		require.GreaterOrEqual(t, i, 0, "%T: some new nodes lack their share after %d rounds", s, most)
		return i + 1
	}
	rounds(balanced.Strategy{}, 2*rounds(leastshard.Strategy{}, 1))
}
