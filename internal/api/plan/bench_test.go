package plan

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
)

// BenchmarkLargePlan plans for 100 nodes and 100,000 shards with two standbys each. Only "capture" delays the leader.
// A live plan takes the sum of "transfer" and one of the changes.
func BenchmarkLargePlan(b *testing.B) {
	c := cluster{nodes: 100, shards: 100_000, standby: 2, minimum: 2, strategy: "balanced"}
	leader := c.simulate(b)
	state := c.stateOf(b, leader)
	b.Run("capture", func(b *testing.B) {
		for b.Loop() {
			leader.Machine.Capture()
		}
	})
	b.Run("transfer", func(b *testing.B) {
		for b.Loop() {
			captured, err := leader.Machine.Capture()()
			require.NoError(b, err)
			encoded, err := State{Leader: captured}.Encode()
			require.NoError(b, err)
			_, err = Decode(encoded)
			require.NoError(b, err)
			b.ReportMetric(float64(len(encoded)), "bytes")
		}
	})
	run := func(name string, r spec.PlanRequest) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				v, err := Run(b.Context(), state, r, newTrial(b))
				require.NoError(b, err)
				b.ReportMetric(float64(v.CopyBytes/shardBytes), "copies")
				require.Empty(b, v.Notes)
			}
		})
	}
	run("lose a node", spec.PlanRequest{Lose: []string{"n7"}})
	run("lose a zone", spec.PlanRequest{Lose: []string{"zone=z1"}})
	run("drain three nodes", spec.PlanRequest{Drain: []string{"n7,n8,n9"}})
	run("add three nodes", spec.PlanRequest{Add: []spec.PlanAddition{{Count: 3}}})
}

// BenchmarkLargeRehearsal rehearses a change from leastshard to balanced, without the time of their modules.
func BenchmarkLargeRehearsal(b *testing.B) {
	for _, c := range []cluster{
		{nodes: maxRehearsedNodes, shards: maxRehearsedShards, standby: 2}, {nodes: 3, shards: 30_000, standby: 2},
		{nodes: 1000, shards: 100_000, inMemory: true},
	} {
		b.Run(fmt.Sprintf("%d nodes, %d shards", c.nodes, c.shards), func(b *testing.B) {
			state := c.state(b)
			b.ReportAllocs()
			for b.Loop() {
				found, err := Rehearse(b.Context(), state, "kv", builtinSpec("balanced"), newTrial(b))
				require.NoError(b, err)
				require.Empty(b, found)
			}
		})
	}
}
