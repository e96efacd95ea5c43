package entity

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/droverhq/drover/sharding"
)

// sizer is a sharding.Keeper that can estimate its bytes in memory.
type sizer interface{ Size() int }

// maxWeight keeps a weight within its 32 bits.
const maxWeight = 1 << 30

// estimate returns the weight of a durable entity. Only the cell's worker calls it.
func (c *cell) estimate() int32 {
	size := baseWeight + len(c.id)
	if k, ok := c.behavior.(*keeping); ok {
		if s, ok := k.keeper.(sizer); ok {
			size += s.Size()
		}
	}
	return int32(min(size, maxWeight))
}

// weigh reports the entity's weight to the cache if it has changed by more than an eighth, and evicts others if
// necessary. Only the cell's worker calls it, without a lock.
func (c *cell) weigh() {
	cache := c.shard.rt.cfg.Cache
	if cache == nil {
		return
	}
	was, is := c.weight.Load(), c.estimate()
	if (is > was+was/8 || is < was-was/8) && cache.set(c, is) {
		cache.Trim()
	}
}

// eviction is the result of cell.evict.
type eviction uint8

const (
	evicted eviction = iota
	inUse            // a worker is running it, or it holds no state
	pinned           // it waits for something that it has started, or its shard has no lease
)

// evict passivates a durable entity on the caller's goroutine: in the pool's queue it would wait behind the very
// loads that need its memory. An entity with pending messages or attempts keeps those, and only drops its state.
func (c *cell) evict(now sharding.Instant) eviction {
	rt := c.shard.rt
	c.mu.Lock()
	if c.state != idle && c.state != queued {
		c.mu.Unlock()
		return inUse
	}
	k, _ := c.behavior.(*keeping)
	if int64(now) >= c.shard.until() {
		c.mu.Unlock()
		return pinned
	}
	loaded := k != nil && k.keeper != nil
	if loaded {
		k.keeper = nil // a pending timer keeps k reachable
	}
	if c.state == queued || k != nil && k.waits() {
		defer c.mu.Unlock()
		switch {
		case !loaded && c.state == queued:
			return inUse
		case !loaded:
			return pinned
		}
		rt.cfg.Cache.set(c, c.estimate())
		return evicted
	}
	c.state = running
	c.mu.Unlock()
	if !c.finish() && c.leave(queued) {
		rt.cfg.Pool.submit(c) // a message has arrived meanwhile
	}
	return evicted
}

// loads limits how many large entities of a type are read from the store at once. Their memory cannot be evicted
// yet, and the pool adds workers for as long as loads are slow. The size of an entity is unknown before it is read, so
// each load is expected to be as large as the recent ones. Small entities pass without a lock, unless memory is
// critical: even to find a small entity, the store may have to read the large rows next to it.
type loads struct {
	units    *semaphore.Weighted
	expected atomic.Int32 // weight
}

const (
	loadPart  = 16   // of the memory limit, for the loads of a type
	loadUnits = 1024 // into which that part is divided
	// loadTimeout is how long a load holds its units at most, so that one shard that hangs does not block the others.
	loadTimeout = time.Second
)

// beginLoad waits until the entity may be read from the store. The worker calls end once it has been read.
func (c *cell) beginLoad() (end func()) {
	rt := c.shard.rt
	if rt.cfg.Cache == nil {
		return func() {}
	}
	l := &rt.loads
	loaded := func() {
		was := l.expected.Load()
		l.expected.Store(max(c.estimate(), was-was/8))
		c.weigh()
	}
	unit := max(rt.cfg.Cache.limit.Load()/loadPart/loadUnits, 1)
	n := min(int64(l.expected.Load())/unit, loadUnits/2)
	if rt.cfg.Cache.critical.Load() {
		n = max(n, loadUnits/4)
	}
	if n == 0 || l.units.Acquire(c.shard.ctx, n) != nil { // if the shard is gone, the load fails by itself
		return loaded
	}
	release := sync.OnceFunc(func() { l.units.Release(n) })
	timer := time.AfterFunc(loadTimeout, release)
	return func() {
		loaded()
		timer.Stop()
		release()
	}
}
