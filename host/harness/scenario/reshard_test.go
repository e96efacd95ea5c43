package scenario_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/strategies/leastshard"
)

func TestReshardEvent(t *testing.T) {
	for name, workload := range map[string]string{
		"no load": "",
		"callers": "workload = { callers = 12, think_ms = 10, service_rate = 100 }",
	} {
		t.Run(name, func(t *testing.T) {
			all, err := scenario.Parse("reshard.toml", []byte(`nodes = 4
counts = [1, 1, 0, 0]
op = "play"
rounds = 30
events = [
  { round = 3, kind = "reshard" },
  { round = 5, kind = "reshard" },
  { round = 6, kind = "pin", node = "d", shards = [7] },
]
`+workload), scenario.ToPlay)
			require.NoError(t, err)
			run, err := all[0].Play(t.Context(), lab.Native("leastshard", leastshard.Strategy{}))
			require.NoError(t, err)
			last := run.Rounds[len(run.Rounds)-1]
			assert.Zero(t, last.Imbalance)
			assert.False(t, slices.ContainsFunc(last.Nodes, func(n lab.NodeShare) bool { return n.Shards != 2 }))
			assert.Equal(t, "d", run.End.Owner(7))
			if workload != "" {
				assert.Greater(t, last.Load.Served.Throughput, 1.3*run.Rounds[1].Load.Served.Throughput)
			}
		})
	}
}
