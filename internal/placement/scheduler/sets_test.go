package scheduler

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestShardQueueGivesEachShardOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var q, other ShardQueue
		want := rapid.SliceOf(rapid.Uint32Range(0, 300)).Draw(t, "added")
		for _, i := range want {
			other.Add(i)
		}
		filled := rapid.Uint32Range(0, 200).Draw(t, "filled")
		q.fill(filled)
		q.absorb(&other)
		for i := range filled {
			want = append(want, i)
		}
		slices.Sort(want)
		for _, i := range slices.Compact(want) {
			require.Equal(t, i, q.Pop())
		}
		require.Zero(t, q.size+other.size)
	})
}

func TestARefilledShardDoesNotStarveTheOthers(t *testing.T) {
	var q ShardQueue
	for _, i := range []uint32{1, 5, 127} {
		q.Add(i)
	}
	for _, want := range []uint32{1, 5, 127, 1, 5} {
		require.Equal(t, want, q.Pop())
		q.Add(want)
	}
}
