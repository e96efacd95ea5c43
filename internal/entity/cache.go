package entity

import (
	"container/heap"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/sharding"
)

// Cache bounds the memory of a node's durable entities, across all types, by passivating the least recently used.
// Other entities are never in it, because they would lose their state.
//
// Each entity has a weight, an estimate of its size. The total weight may not exceed the capacity. Estimates can be
// far off, and the rest of the process needs memory too, so the capacity is derived anew from every garbage
// collection: it is the weight at which the live heap would be half of the memory limit. The other half is the
// collector's headroom, which keeps it from running continuously.
//
// The worker that adds weight also evicts, before it takes its next message, so loads cannot outrun eviction.
//
// A message does not touch the cache unless it changes the weight noticeably. The queue is therefore ordered by a
// time of last use that may be stale, and an entry is corrected when it reaches the front.
type Cache struct {
	now      func() sharding.Instant
	sample   func() sys.Heap
	limit    atomic.Int64 // of the last sample
	critical atomic.Bool  // in that sample, the collector had less than a quarter of the limit to work with
	evicted  atomic.Uint64

	mu       sync.Mutex // is taken last of all
	queue    lru
	weight   int64
	grown    int64 // weight added since the last Trim
	capacity int64
	cycle    uint64 // the first garbage collection from which the capacity is next derived
}

const (
	baseWeight = 1 << 10   // of an entity with an empty state
	trimEvery  = 256 << 10 // of added weight
	// trimAtOnce bounds how long one Trim holds up its caller. It weighs far more than trimEvery.
	trimAtOnce = 8192
	// minCapacityPart is the part of the limit that entities get even if the rest of the process has used it up.
	minCapacityPart = 64
	// maxExpansion bounds the bytes of heap that a byte of weight is expected to cost when the capacity grows.
	maxExpansion = 8
	// pinnedRetry is how long an entity that must stay in memory is not considered again.
	pinnedRetry = time.Second
)

// NewCache returns an empty cache. sample is sys.ReadHeap outside of tests.
func NewCache(now func() sharding.Instant, sample func() sys.Heap) *Cache {
	m := &Cache{now: now, sample: sample}
	m.Trim()
	return m
}

// Evicted counts the entities that were passivated to free memory. m may be nil.
func (m *Cache) Evicted() uint64 {
	if m == nil {
		return 0
	}
	return m.evicted.Load()
}

// Trim passivates entities until the rest fit. The node also calls it periodically, since other parts of the process
// may have grown.
func (m *Cache) Trim() {
	if !m.measure() {
		return
	}
	now := m.now()
	for range trimAtOnce {
		c := m.victim(now)
		if c == nil {
			return
		}
		switch c.evict(now) {
		case evicted:
			m.evicted.Add(1)
		case pinned:
			m.postpone(c, now.Add(pinnedRetry))
		case inUse:
		}
	}
}

// measure updates the capacity, and reports whether memory may be short.
func (m *Cache) measure() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.sample()
	m.limit.Store(h.Limit)
	m.critical.Store(h.Enforced && h.Live > h.Limit-h.Limit/4)
	m.grown = 0
	if h.Cycle >= m.cycle {
		m.capacity, m.cycle = capacityFor(m.weight, h), h.Cycle+1
		if m.capacity < m.weight-m.weight/8 {
			m.cycle++ // a collection that is already running still counts what is evicted now
		}
	}
	return h.Allocated > h.Limit/2
}

// capacityFor returns the weight at which the live heap is expected to be half of the limit.
func capacityFor(weight int64, h sys.Heap) int64 {
	spare := h.Limit/2 - h.Live
	expansion := float64(h.Live) / float64(max(weight, 1))
	if spare > 0 {
		expansion = min(max(expansion, 1), maxExpansion)
	}
	return max(weight+int64(float64(spare)/max(expansion, 1)), h.Limit/minCapacityPart)
}

// victim returns the least recently used entity while the cache is over its capacity, and otherwise nil. It returns
// each entity once for a value of now.
func (m *Cache) victim(now sharding.Instant) *cell {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.weight > m.capacity && len(m.queue) > 0 && m.queue[0].used <= now {
		first := m.queue[0]
		if last := sharding.Instant(first.cell.last.Load()); last > first.used {
			m.queue.move(0, last)
			continue
		}
		m.queue.move(0, now+1)
		return first.cell
	}
	return nil
}

func (m *Cache) postpone(c *cell, until sharding.Instant) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c.slot > 0 {
		m.queue.move(int(c.slot)-1, until)
	}
}

// set records the weight of an entity, and reports whether it is time to Trim.
func (m *Cache) set(c *cell, weight int32) (trim bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch c.slot {
	case removed:
		return false
	case 0:
		heap.Push(&m.queue, lruEntry{c, sharding.Instant(c.last.Load())})
	}
	change := int64(weight - c.weight.Swap(weight))
	m.weight += change
	m.grown += max(change, 0)
	return m.grown >= trimEvery
}

// remove forgets a cell that is dead. m may be nil.
func (m *Cache) remove(c *cell) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if c.slot > 0 {
		heap.Remove(&m.queue, int(c.slot)-1)
		m.weight -= int64(c.weight.Load())
	}
	c.slot = removed
}

// removed is the slot of a dead cell. Its worker may still be in a handler, and must not add it again.
const removed = -1

// lru is a min-heap by time of last use. It maintains cell.slot.
type lru []lruEntry

type lruEntry struct {
	cell *cell
	used sharding.Instant
}

func (q *lru) move(i int, used sharding.Instant) {
	(*q)[i].used = used
	heap.Fix(q, i)
}

// Len implements heap.Interface, as do the following.
func (q lru) Len() int           { return len(q) }
func (q lru) Less(i, j int) bool { return q[i].used < q[j].used }

func (q lru) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].cell.slot, q[j].cell.slot = int32(i+1), int32(j+1)
}

func (q *lru) Push(v any) {
	e := v.(lruEntry)
	*q = append(*q, e)
	e.cell.slot = int32(len(*q))
}

func (q *lru) Pop() any {
	last := len(*q) - 1
	(*q)[last] = lruEntry{}
	*q = (*q)[:last]
	return nil
}
