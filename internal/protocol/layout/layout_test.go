package layout

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

func TestLayoutGivesEachEntityOneShard(t *testing.T) {
	alias := func(s sharding.ShardID) bool { return s%3 == 0 }
	for _, count := range []uint32{10, 20, 160} {
		l := NewLayout(5, count, "", alias)
		for i := range 1000 {
			id := fmt.Sprint("entity-", i)
			want := sharding.ShardOf(id, count)
			if uint32(want) >= count/2 && alias(want) {
				want = sharding.ShardOf(id, count/2)
			}
			require.Equal(t, want, l.ShardOf(id))
			require.Equal(t, want, sharding.ShardOf(id, l.CountOf(want)))
			require.True(t, l.Serves(want, id))
			require.False(t, l.Serves((want+sharding.ShardID(count/2))%sharding.ShardID(count), id))
		}
		assert.False(t, l.IsAlias(0), "only children are aliases")
		assert.True(t, l.IsAlias(sharding.ShardID(count)), "a child of a later doubling")
	}
	assert.False(t, NewLayout(4, 4, "", alias).HasAliases())
	assert.False(t, NewLayout(4, 8, "", nil).HasAliases())
}

func TestChildTakesEntitiesOfItsParent(t *testing.T) {
	assert.Equal(t, Child{ID: 5, Count: 6}, NewLayout(3, 3, "", nil).Child(5))
	assert.Equal(t, Child{ID: 6, Count: 12}, NewLayout(3, 3, "", nil).Child(6))
	c, taken := NewLayout(3, 3, "", nil).Child(10), 0
	for i := range 1000 {
		if id := fmt.Sprint("entity-", i); c.Takes(id) {
			taken++
			require.Equal(t, c.Parent(), sharding.ShardOf(id, 6))
		}
	}
	assert.InDelta(t, 1000/12, taken, 30)
}

func TestReaches(t *testing.T) {
	for from := range uint32(20) {
		reached := map[uint32]bool{}
		for n := from; n > 0 && n < 200; n *= 2 {
			reached[n] = true
		}
		for to := range uint32(200) {
			require.Equal(t, reached[to], Reaches(from, to), "from %d to %d", from, to)
		}
	}
}
