package loadmeter

import (
	"cmp"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/cpu"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	// MostHot is the number of entities that a node reports.
	MostHot = 10

	HotCounters   = 256  // an entity with more than one in so many messages always has a counter
	hotSamples    = 1000 // per second, and up to twice as many
	leastHotHits  = 4    // fewer samples of an entity may be chance
	leastHotCount = 0.25 // what is left of one message after 7 s
)

// Hottest finds the entities with the most messages by the Space-Saving algorithm (Metwally, Agrawal and El Abbadi,
// 2005), over a sample of the messages and with counts that decay.
type Hottest struct {
	mask atomic.Uint32 // every message reads it
	_    cpu.CacheLinePad

	mu       sync.Mutex
	counters []hotCounter
	index    map[string]int // into counters
	samples  int            // since the mask was set
	seconds  float64        // that the counts cover; decays like them
}

type hotCounter struct {
	id    string
	shard sharding.ShardID
	count float64 // of the entity, since it got the counter
	rank  float64 // count, plus that of the counter's earlier entities
}

// Mask selects the messages to sample: those whose random number has no bit in common with it.
func (h *Hottest) Mask() uint32 { return h.mask.Load() }

// Add counts a sample that stands for so many messages.
func (h *Hottest) Add(shard sharding.ShardID, id string, messages float64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.samples++
	if h.samples > 3*hotSamples { // a burst must not wait for the next report
		h.mask.Store(maskOf(4 * (uint64(h.mask.Load()) + 1)))
		h.samples = 0
	}
	at, ok := h.index[id]
	if !ok {
		at = h.freeCounter()
		h.index[id] = at
		h.counters[at].id, h.counters[at].shard, h.counters[at].count = id, shard, 0
	}
	h.counters[at].count += messages
	h.counters[at].rank += messages
}

// freeCounter returns a new counter, or else the lowest.
func (h *Hottest) freeCounter() (at int) {
	if h.index == nil {
		h.index = map[string]int{}
	}
	if len(h.counters) < HotCounters {
		h.counters = append(h.counters, hotCounter{})
		return len(h.counters) - 1
	}
	for i := range h.counters {
		if h.counters[i].rank < h.counters[at].rank {
			at = i
		}
	}
	delete(h.index, h.counters[at].id)
	return at
}

// Report ends an interval in which so many messages began. It returns the hottest entities of the shards that are
// still here, in order.
func (h *Hottest) Report(
	t sharding.TypeName, here func(sharding.ShardID) bool, interval time.Duration, started uint64,
) (out []protocol.EntityLoad) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counters = slices.DeleteFunc(h.counters, func(c hotCounter) bool {
		return c.rank < leastHotCount || !here(c.shard)
	})
	slices.SortFunc(h.counters, func(a, b hotCounter) int {
		return cmp.Or(cmp.Compare(b.count, a.count), cmp.Compare(a.id, b.id))
	})
	least := max(leastHotHits*float64(h.mask.Load()), leastHotCount)
	weight, _ := protocol.TrafficWeights(longestWindow, interval)
	h.seconds += interval.Seconds()
	clear(h.index)
	for i := range h.counters {
		c := &h.counters[i]
		if i < MostHot && c.count >= least {
			out = append(out, protocol.EntityLoad{
				Type: t, Shard: c.shard, ID: []byte(c.id), Rate: round(1000 * c.count / h.seconds),
			})
		}
		c.count, c.rank, h.index[c.id] = c.count*(1-weight), c.rank*(1-weight), i
	}
	h.seconds *= 1 - weight
	h.samples = 0
	h.mask.Store(maskOf(uint64(float64(started) / interval.Seconds() / hotSamples)))
	return out
}

// maskOf returns the largest mask that selects at least one message in n.
func maskOf(n uint64) uint32 { return 1<<min(bits.Len64(n>>1), 30) - 1 }

const (
	// timedEvery is the handler time per timed message, so that all messages of an expensive shard are timed.
	timedEvery = 32 * time.Microsecond
	// sparsestTiming is the mask of the cheapest shards.
	sparsestTiming = 127
)

// TimingMask selects the messages of a shard that are timed, from what its last ones cost. Their Work must not be 0.
func (s Sample) TimingMask() uint32 {
	return min(maskOf(s.Started*uint64(timedEvery)/uint64(s.Work)), sparsestTiming)
}
