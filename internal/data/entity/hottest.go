package entity

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/cpu"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

const (
	// MostHot is the number of entities that a node reports.
	MostHot = 10

	hotCounters   = 256  // an entity with more than one in so many messages always has a counter
	hotSamples    = 1000 // per second, and up to twice as many
	leastHotHits  = 4    // fewer samples of an entity may be chance
	leastHotCount = 0.25 // what is left of one message after 7 s
)

// hottest finds the entities with the most messages by the Space-Saving algorithm (Metwally, Agrawal and El Abbadi,
// 2005), over a sample of the messages and with counts that decay.
type hottest struct {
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

// addHot counts a sample for an entity, and for its shard key.
func (m *meter) addHot(c *cell, messages float64) {
	m.hot.add(c.shard.id, c.id, messages)
	if separator := c.shard.rt.cfg.KeySeparator; separator != "" {
		m.hotKeys.add(c.shard.id, sharding.ShardKey(c.id, separator), messages)
	}
}

// add counts a sample that stands for so many messages.
func (h *hottest) add(shard sharding.ShardID, id string, messages float64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.samples++; h.samples > 3*hotSamples { // a burst must not wait for the next report
		h.mask.Store(maskOf(4 * (uint64(h.mask.Load()) + 1)))
		h.samples = 0
	}
	at, ok := h.index[id]
	if !ok {
		at = h.vacate()
		h.index[id] = at
		h.counters[at].id, h.counters[at].shard, h.counters[at].count = id, shard, 0
	}
	h.counters[at].count += messages
	h.counters[at].rank += messages
}

// vacate returns a new counter, or else the lowest.
func (h *hottest) vacate() (at int) {
	if h.index == nil {
		h.index = map[string]int{}
	}
	if len(h.counters) < hotCounters {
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

// report ends an interval in which so many messages began. It returns the hottest entities of the shards that are
// still here, in order.
func (h *hottest) report(r *Runtime, interval time.Duration, begun uint64) (out []protocol.EntityLoad) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counters = slices.DeleteFunc(h.counters, func(c hotCounter) bool {
		return c.rank < leastHotCount || r.shards.get(c.shard) == nil
	})
	slices.SortFunc(h.counters, func(a, b hotCounter) int {
		if a.count == b.count {
			return cmp.Compare(a.id, b.id)
		}
		return cmp.Compare(b.count, a.count)
	})
	least := max(leastHotHits*float64(h.mask.Load()), leastHotCount)
	weight, _ := protocol.TrafficWeights(longestSpan, interval)
	h.seconds += interval.Seconds()
	clear(h.index)
	for i := range h.counters {
		c := &h.counters[i]
		if i < MostHot && c.count >= least {
			out = append(out, protocol.EntityLoad{
				Type: r.cfg.Type, Shard: c.shard, ID: []byte(c.id), Rate: figure(1000 * c.count / h.seconds),
			})
		}
		c.count, c.rank, h.index[c.id] = c.count*(1-weight), c.rank*(1-weight), i
	}
	h.seconds *= 1 - weight
	h.samples = 0
	h.mask.Store(maskOf(uint64(float64(begun) / interval.Seconds() / hotSamples)))
	return out
}
