package protocol

import (
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// A record or a move is read without the library only if the library would read the same.
func TestUsualOnesAreReadAsByTheLibrary(t *testing.T) {
	a := sharding.Member{Node: "a", Incarnation: sharding.Incarnation{1, 15: 2}}
	b := sharding.Member{Node: "a name of more than 23 bytes", Incarnation: sharding.Incarnation{3}}
	for _, s := range []ShardRecord{
		{},
		{Shard: 99_999, State: Moving, Owner: a, Epoch: 300, Granted: 1 << 40, Target: b, Source: a, Chain: 24},
		{Shard: 9, State: Homed, Owner: a, Epoch: 2, Split: SplitFilling},
		{Shard: 9, Awaits: b.Incarnation, Split: SplitFilling, Copies: &Copies{
			Set: []sharding.Incarnation{{1}, {2}}, Number: 70_000, Standby: a.Incarnation, Target: b.Incarnation,
			Task: 3, Life: 4, Second: b.Incarnation, Min: 2, Former: []sharding.Incarnation{{5}}, Fresh: true,
			Preferred: a.Incarnation,
		}},
		{Copies: &Copies{Set: []sharding.Incarnation{}}},
	} {
		readsAlike(t, s, usualRecord, func(s *ShardRecord) any { return (*plainRecord)(s) })
	}
	for _, m := range []Move{{From: a}, {Shard: 256, From: a, Epoch: 2, Target: b, Reason: "fewest"}} {
		readsAlike(t, m, usualMove, func(m *Move) any { return (*plainMove)(m) })
	}
	for _, tooLarge := range []map[int]uint64{{0: 1 << 32}, {1: 256}} {
		require.Error(t, decMode.Unmarshal(must(encMode.Marshal(tooLarge)), new(ShardRecord)))
	}
}

// readsAlike reads a value's bytes, each beginning of them, and all that differ from them in one byte.
func readsAlike[T any](t *testing.T, v T, usual func([]byte) (T, bool), plain func(*T) any) {
	t.Helper()
	whole := must(encMode.Marshal(v))
	got, ok := usual(whole)
	require.True(t, ok, "%+v is a usual one", v)
	require.Equal(t, v, got)
	for i := range whole {
		_, ok := usual(whole[:i])
		require.False(t, ok, "%x", whole[:i])
		other := slices.Clone(whole)
		for range 255 {
			other[i]++
			var want T
			got, ok := usual(other)
			if ok && (decMode.Unmarshal(other, plain(&want)) != nil || !reflect.DeepEqual(got, want)) {
				t.Fatalf("%x is read as %+v, and by the library as %+v or not at all", other, got, want)
			}
		}
	}
}
