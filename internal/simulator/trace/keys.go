package trace

import (
	"maps"
	"math"
	"math/bits"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/sharding"
)

// locate returns an entity's shard key and its shard. Nothing else in this package maps IDs to shards.
func locate(id, separator string, shards int) (key string, shard int) {
	return sharding.ShardKey(id, separator), int(sharding.ShardOfEntity(id, separator, uint32(shards)))
}

// heavyKeyCount bounds heavyKeys. Every key with more than one in so many messages is among them.
const heavyKeyCount = 2048

// heavyKeys is a Misra-Gries summary of messages by key. The counts are lower bounds.
type heavyKeys map[string]*float64

func (h heavyKeys) add(key string, count float64) {
	if n := h[key]; n != nil {
		*n += count
		return
	}
	if h[strings.Clone(key)] = &count; len(h) < 2*heavyKeyCount {
		return
	}
	counts := make([]float64, 0, len(h))
	for _, n := range h {
		counts = append(counts, *n)
	}
	slices.Sort(counts)
	maps.DeleteFunc(h, func(_ string, n *float64) bool {
		*n -= counts[heavyKeyCount-1]
		return *n <= 0
	})
}

// maxDistinct bounds distinctKeys, whose error is then about 1%.
const maxDistinct = 1 << 14

// distinctKeys counts keys: exactly if they are few, and otherwise from a sample.
type distinctKeys struct {
	hashes map[uint64]struct{}
	zeros  int // the sample has the hashes with at least so many leading zeros
}

func (d *distinctKeys) add(key string) {
	if hash := xxhash.Sum64String(key); bits.LeadingZeros64(hash) >= d.zeros {
		d.hashes[hash] = struct{}{}
	}
	if len(d.hashes) > maxDistinct {
		d.zeros++
		maps.DeleteFunc(d.hashes, func(hash uint64, _ struct{}) bool { return bits.LeadingZeros64(hash) < d.zeros })
	}
}

func (d *distinctKeys) count() float64 { return math.Ldexp(float64(len(d.hashes)), d.zeros) }

// maxSized is how many entities' sizes are followed.
const maxSized = 100_000

// sizeSample chooses the entities whose sizes are followed, by priority sampling: all of them if they are few, and
// otherwise each with a probability in proportion to its size.
type sizeSample struct {
	priorities map[uint64]float64 // by the hash of the ID
	threshold  float64            // the lowest priority in the sample
}

func newSizeSample() *sizeSample { return &sizeSample{priorities: map[uint64]float64{}} }

// priority returns a size divided by a number in (0, 1] that depends only on the ID.
func priority(hash uint64, size float64) float64 { return size * (1 << 53) / float64(hash>>11+1) }

func (s *sizeSample) add(id string, size float64) {
	hash := xxhash.Sum64String(id)
	if p := priority(hash, size); p > s.threshold {
		s.priorities[hash] = max(s.priorities[hash], p)
	}
	if len(s.priorities) > maxSized {
		s.threshold = slices.Sorted(maps.Values(s.priorities))[maxSized/4]
		maps.DeleteFunc(s.priorities, func(_ uint64, p float64) bool { return p <= s.threshold })
	}
}

// weigh returns what a size counts as: for itself, and for the entities like it that are not in the sample.
func (s *sizeSample) weigh(id string, size float64) (hash uint64, weighted float64, sampled bool) {
	hash = xxhash.Sum64String(id)
	if priority(hash, size) > s.threshold {
		weighted = max(size, s.threshold)
	}
	_, sampled = s.priorities[hash]
	return hash, weighted, sampled
}
