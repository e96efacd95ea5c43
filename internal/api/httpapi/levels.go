package httpapi

import (
	"math/bits"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

// LevelsOf answers a query about a type that has so many shards. It returns nil if the query asks for no levels.
func LevelsOf(reports Reports, q spec.LoadQuery, shards uint32) *spec.LevelsView {
	if q.Levels != spec.ByRate && q.Levels != spec.ByBytes {
		return nil
	}
	values, least := make([]uint64, shards), uint64(1)
	if q.Levels == spec.ByBytes {
		least = 1 << 10
	}
	note := func(t sharding.TypeName, shard sharding.ShardID, n uint64) {
		if t == q.Type && uint32(shard) < shards {
			values[shard] = max(values[shard], n) // just after a move, two nodes report the shard
		}
	}
	for _, l := range reports {
		if q.Levels == spec.ByBytes {
			for _, s := range stateOf(l) {
				note(s.Type, s.Shard, s.Bytes)
			}
			continue
		}
		for _, s := range l.Shards {
			note(s.Type, s.Shard, wholeMessages(uint64(s.Traffic.Fast)))
		}
	}

	bounds, digits := boundsOf(values, least), make([]byte, shards)
	for i, n := range values {
		digits[i] = '0'
		for _, bound := range bounds {
			if n >= bound {
				digits[i]++
			}
		}
	}
	return &spec.LevelsView{Type: q.Type, By: q.Levels, Bounds: bounds, Shards: string(digits)}
}

// boundsOf chooses powers of two, so that the scale rarely changes between reports. Level 2 starts above the mean, so
// an even load stays at level 1; and level 5 spans at most a factor of two, so the largest values stand out.
func boundsOf(values []uint64, least uint64) []uint64 {
	var sum, most uint64
	for _, n := range values {
		sum, most = sum+n, max(most, n)
	}
	mean := sum / uint64(max(len(values), 1))
	above := func(n uint64) uint64 { return 1 << bits.Len64(n) }
	base := max(above(least), above(mean), above(most)/16)
	return []uint64{least, base, 2 * base, 4 * base, 8 * base}
}
