package coordinator

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// checkIndexes compares the indexes with new ones.
func checkIndexes(t require.TestingT, s *State) {
	for _, ts := range s.types {
		kept, holders, wanted := *s.indexOf(ts), s.holders(ts), s.standbysWanted(ts)
		derived := s.derived
		ts.index, s.derived = newShardIndex(ts.numShards), nil
		for i := range ts.numShards {
			ts.index.invalidate(i)
		}
		require.Equal(t, *s.indexOf(ts), kept)
		require.Equal(t, s.holders(ts), holders)
		require.Equal(t, s.standbysWanted(ts), wanted)
		ts.index, s.derived = kept, derived
	}
}

func TestShardQueueGivesEachShardOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var q, other shardQueue
		want := rapid.SliceOf(rapid.Uint32Range(0, 300)).Draw(t, "added")
		for _, i := range want {
			other.add(i)
		}
		filled := rapid.Uint32Range(0, 200).Draw(t, "filled")
		q.fill(filled)
		q.absorb(&other)
		for i := range filled {
			want = append(want, i)
		}
		slices.Sort(want)
		for _, i := range slices.Compact(want) {
			require.Equal(t, i, q.pop())
		}
		require.Zero(t, q.size+other.size)
	})
}
