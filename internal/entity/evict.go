package entity

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/droverhq/drover/internal/entity/executor"
	"github.com/droverhq/drover/sharding"
)

// maxWeight keeps a weight within its 32 bits.
const maxWeight = 1 << 30

// estimate returns the weight of a durable entity. Only the cell's worker calls it.
func (c *cell) estimate() int32 {
	size := baseWeight + len(c.id)
	if h := c.host(); h != nil {
		size += h.Size()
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
	if is <= was+was/8 && is >= was-was/8 {
		return
	}
	trim := cache.set(c, is)
	c.rankSize()
	if trim {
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
	h := c.host()
	if int64(now) >= c.shard.until() {
		c.mu.Unlock()
		return pinned
	}
	loaded := h != nil && h.DropState() // a pending timer keeps the host reachable
	if c.state == queued || h != nil && h.Busy() {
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
	if !c.finish() {
		c.yield() // a message has arrived meanwhile
	}
	return evicted
}

// loads limits the memory of entities that are being read from the store, or are handling the message for which they
// were read. They cannot be evicted yet, and the pool adds workers for as long as the store is slow. The size of an
// entity is unknown before it is read, so each is expected to be as large as the recent ones. Small entities pass
// without a lock, unless memory is critical: even to find a small entity, the store may have to read the large rows
// next to it.
type loads struct {
	units    *semaphore.Weighted
	expected atomic.Int32 // weight
}

const (
	loadPart  = 16                  // of the memory limit, for the loads of a type
	loadUnits = executor.MaxWorkers // into which that part is divided
	// loadTimeout is how long a load holds its units at most, so that one shard that hangs does not block the others.
	loadTimeout = time.Second
)

// beginLoad waits until the entity may be read from the store. The worker calls loaded once it has been read, and
// release, unless it is nil, when it has handled its message.
func (c *cell) beginLoad() (loaded, release func()) {
	rt := c.shard.rt
	if rt.cfg.Cache == nil {
		return func() {}, nil
	}
	l := &rt.loads
	unit := max(rt.cfg.Cache.limit.Load()/loadPart/loadUnits, 1)
	turn := min(int64(l.expected.Load())/unit, loadUnits/2)
	var read int64
	if rt.cfg.Cache.critical.Load() {
		read = max(loadUnits/4-turn, 0)
	}
	endRead := func() {}
	if turn+read > 0 && l.units.Acquire(c.shard.ctx, turn+read) == nil { // otherwise the load fails too
		endRead, release = l.hold(read), l.hold(turn)
	}
	return func() {
		was := l.expected.Load()
		l.expected.Store(max(c.estimate(), was-was/8))
		c.weigh()
		endRead()
	}, release
}

// hold returns the function that releases acquired units. They are released after loadTimeout at the latest.
func (l *loads) hold(n int64) (release func()) {
	if n == 0 {
		return func() {}
	}
	once := sync.OnceFunc(func() { l.units.Release(n) })
	timer := time.AfterFunc(loadTimeout, once)
	return func() {
		timer.Stop()
		once()
	}
}
