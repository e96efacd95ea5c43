package leastshard

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/droverhq/drover/pluginapi"
)

// An eleventh node joins ten that hold 1 000 equal shards: exactly 90 move, with state and without.
func TestEleventhNodeGetsNinety(t *testing.T) {
	for _, state := range []bool{false, true} {
		s := cluster(append(slices.Repeat([]int{100}, 10), 0)...)
		if state {
			for _, owner := range s.Owners {
				s.Standby, s.Load.Bytes = append(s.Standby, (owner+1)%10), append(s.Load.Bytes, 1<<20)
			}
		}
		require.Len(t, round(t, s).Moves, 90)
		require.Equal(t, append(slices.Repeat([]int{91}, 10), 90), s.Placement().Counts)
		require.Empty(t, round(t, s).Moves)
	}
}

// A standby on the target counts more than size, and an unknown size is the largest.
func TestStandbyThenBytes(t *testing.T) {
	const none = pluginapi.NoOwner
	s := cluster(6, 0)
	s.Load.Bytes = []uint64{pluginapi.UnknownBytes, 30, 20, 900, 10, 20}
	s.Standby = []uint32{none, none, none, 1, none, none}
	want := []pluginapi.Move{{Shard: 3, Target: 1}, {Shard: 4, Target: 1}, {Shard: 2, Target: 1}}
	require.Equal(t, want, round(t, s).Moves)
}

// Standbys and bytes change neither sources nor targets, and the shards are those that a plain search finds.
func TestCheapestShardsMove(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := anyCluster(t)
		s.Config = nil
		want, err := Strategy{}.Rebalance(s)
		require.NoError(t, err)

		n := len(s.Owners)
		sizes, standbys := make([]uint64, n), slices.Repeat([]uint32{pluginapi.NoOwner}, n)
		if rapid.Bool().Draw(t, "has bytes") {
			size := rapid.SampledFrom([]uint64{0, 1, 2, 3, 1 << 40, pluginapi.UnknownBytes})
			sizes = rapid.SliceOfN(size, n, n).Draw(t, "bytes")
			s.Load.Bytes = sizes
		}
		if rapid.Bool().Draw(t, "has standbys") {
			for i := range standbys {
				standbys[i] = uint32(rapid.IntRange(-1, len(s.Nodes)-1).Draw(t, "standby"))
			}
			s.Standby = standbys
		}

		p, taken, done := s.Placement(), map[int]bool{}, map[int]bool{}
		for _, anywhere := range []bool{false, true} {
			for i, m := range want.Moves {
				best := -1
				for shard, owner := range s.Owners {
					free := owner == s.Owners[m.Shard] && p.Movable(uint32(shard)) && !taken[shard]
					fits := anywhere || standbys[shard] == uint32(m.Target)
					if free && fits && (best < 0 || sizes[shard] < sizes[best]) {
						best = shard
					}
				}
				if best >= 0 && !done[i] {
					want.Moves[i].Shard, taken[best], done[i] = uint32(best), true, true
				}
			}
		}
		require.Equal(t, want, round(t, s))
	})
}
