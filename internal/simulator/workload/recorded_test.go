package workload

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/balanced"
	"github.com/droverhq/drover/strategies/leastshard"
)

// A simulation of a cluster's records, with the same strategy, shows it the same placement and the same other types in
// each round. The cluster starts with 12 of its 60 shards in use, all on one node, and later gets 6 more and a node.
func TestSimulationFollowsItsRecords(t *testing.T) {
	const shards, rounds = 60, 60
	used := func(round int) int { return 12 + 6*min(round/20, 1) }
	cluster := lab.Options{
		Rounds: rounds, Events: []lab.Event{{Round: 30, Kind: lab.Join, Node: "d"}},
		Workload: func(round int) (_, l pluginapi.ShardLoads) {
			l.Rate, l.RateSlow = make([]uint32, shards), make([]uint32, shards)
			for shard := range used(round) {
				l.Rate[shard], l.RateSlow[shard] = uint32(500+10*shard), uint32(500_000+10_000*shard)
			}
			return l, l
		},
		Background: func(round int) (b lab.Background) {
			for shard := used(round); shard < shards; shard++ {
				b.Unused = append(b.Unused, uint32(shard))
			}
			other := pluginapi.NodeLoad{Shards: pluginapi.Known(9), OtherRate: pluginapi.Known(uint64(round) * 30_000)}
			b.Others = map[string]pluginapi.NodeLoad{"b": other}
			return b
		},
	}
	for _, strategy := range []pluginapi.Strategy{leastshard.Strategy{}, balanced.Strategy{}} {
		play := func(c *lab.Cluster, o lab.Options) (inputs [][]byte, run *lab.Run) {
			s := lab.Native("test", strategy)
			s.OnCall(func(r *host.Record) {
				if r.Op == pluginapi.OpRebalance {
					inputs = append(inputs, r.Input)
				}
			})
			run, err := lab.Simulate(t.Context(), s, c, o)
			require.NoError(t, err)
			return inputs, run
		}
		start, err := lab.NewCluster(3, shards).Snapshot()
		require.NoError(t, err)
		copy(start.Owners, make([]uint32, used(0)))
		recorded, original := play(lab.FromSnapshot(start), cluster)
		require.Len(t, recorded, rounds)
		require.Positive(t, original.Moves)
		c, o, err := Recorded(recorded)
		require.NoError(t, err)
		simulated, run := play(c, o)
		require.Len(t, simulated, rounds)
		for i := range recorded {
			want, err := decode(recorded[i])
			require.NoError(t, err)
			got, err := decode(simulated[i])
			require.NoError(t, err)
			require.Equal(t, used(i+1), slices.Index(got.Owners, pluginapi.NoOwner), "round %d", i+1)
			require.Equal(t, want.Owners, got.Owners, "round %d", i+1)
			require.Equal(t, want.Load.RateSlow, got.Load.RateSlow, "round %d", i+1)
			require.Equal(t, want.Nodes[1].Load.Shards, got.Nodes[1].Load.Shards, "round %d", i+1)
			require.EqualValues(t, (i+1)*30_000, got.Nodes[1].Load.OtherRate.Value, "round %d", i+1)
			require.Zero(t, run.Rounds[i].Homeless)
			if used(i+1) == used(i) { // a shard's load is recorded from the round after its allocation
				require.Equal(t, original.Rounds[i].Load.Traffic, run.Rounds[i].Load.Traffic, "round %d", i+1)
			}
		}
	}
}

// Shards 0 to 3 are a class on node a. Of the others, 10 and 11 get their names later.
func TestRecordsOfANamedTypePlayItsLargestClass(t *testing.T) {
	var inputs [][]byte
	for round := range uint32(8) {
		all, err := lab.NewCluster(2, 16).AllOn("a").Own("", 10, 11, 12, 13, 14, 15).Snapshot()
		require.NoError(t, err)
		own := func(i uint32) bool { return i >= 4 && i < 10+round/4*2 }
		if round%2 == 0 {
			all.Candidates, own = all.Candidates[:1], func(i uint32) bool { return i < 4 }
		}
		inputs = append(inputs, pluginapi.AppendInput(nil, pluginapi.OpRebalance, decision.ClassView(all, own), nil))
	}
	cluster, o, err := Recorded(inputs)
	require.NoError(t, err)
	require.Equal(t, 4, o.Rounds)
	o.Background = nil // these records show no allocation
	run, err := lab.Simulate(t.Context(), lab.Native("test", leastshard.Strategy{}), cluster, o)
	require.NoError(t, err)
	end, err := run.End.Snapshot()
	require.NoError(t, err)
	require.Equal(t, []int{6, 6}, end.Placement().Counts)
	require.Equal(t, []uint32{12, 13, 14, 15}, end.Waiting)
}
