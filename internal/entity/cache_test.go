package entity

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// fakeHeap is a heap in which each byte of weight costs expansion bytes, and which is collected before every sample.
type fakeHeap struct {
	cache     *Cache
	expansion int64
	other     atomic.Int64
	peak      atomic.Int64
	cycle     uint64
}

const testLimit = 64 << 20

func newFakeHeap(expansion int64) *fakeHeap {
	h := &fakeHeap{expansion: expansion}
	h.cache = NewCache(testClock, h.sample)
	return h
}

// testClock is the same for all types of a test. Unlike the clock of a bubble, it never stands still.
func testClock() sharding.Instant { return sharding.Instant(time.Now().UnixNano() + clockReads.Add(1)) }

var clockReads atomic.Int64

// sample is called under the cache's lock.
func (h *fakeHeap) sample() sys.Heap {
	live := h.other.Load()
	if h.cache != nil {
		live += h.cache.weight * h.expansion
	}
	h.cycle++
	h.peak.Store(max(h.peak.Load(), live))
	return sys.Heap{Limit: testLimit, Enforced: true, Live: live, Allocated: live * 3 / 2, Cycle: h.cycle}
}

type document struct{ Text string }

var (
	fillText = durable.Command[document, int, int]{Name: "fill"}
	textLen  = durable.Command[document, int, int]{Name: "len"}
)

var documentKind = durable.New("document", durable.Options[document]{},
	durable.On(fillText, func(d *document, _ *durable.Turn, n int) (int, error) {
		d.Text = strings.Repeat("x", n)
		return n, nil
	}),
	durable.Read(textLen, func(d *document, _ *durable.Turn, _ int) (int, error) {
		return len(d.Text), nil
	}),
)

// cachedShop runs a kind whose entities are in the cache of h.
func (h *fakeHeap) cachedShop(t *testing.T, kind sharding.Kind, store journal.Store, epoch sharding.Epoch) *shop {
	s := newShopOf(t, kind, store, epoch)
	cfg := s.cfg
	s.Close()
	cfg.Cache, cfg.Now = h.cache, testClock
	s.Runtime = New(cfg)
	s.begin()
	return s
}

// fill writes documents one after the other.
func (s *shop) fill(count, size int) {
	for i := range count {
		s.want(s.ask(fmt.Sprint(i), "fill", size, 0), protocol.StatusOK, fmt.Sprint(size))
		<-time.After(time.Millisecond)
	}
}

// Far more data than fits can be written, and read in one burst, without a Sweep and however wrong the estimates are.
func TestCacheStaysWithinTheLimit(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	for name, c := range map[string]struct{ count, size, expansion int }{
		"large":          {200, 200_000, 1},
		"underestimated": {600, 10_000, 20},
		"tiny":           {6000, 10, 20},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newFakeHeap(int64(c.expansion))
				s := h.cachedShop(t, documentKind, journal.NewMemory(), 1)
				s.fill(c.count, c.size)
				var replies []chan protocol.Reply
				s.Hold()
				for i := range c.count {
					replies = append(replies, s.ask(fmt.Sprint(i), "len", 0, 0))
				}
				s.Release()
				for _, r := range replies {
					s.want(r, protocol.StatusOK, fmt.Sprint(c.size))
				}
				assert.Less(t, h.peak.Load(), int64(testLimit*3/4))
				assert.Greater(t, h.peak.Load(), int64(testLimit*3/8), "the memory is used")
				synctest.Wait()
				s.Close()
				assert.Zero(t, h.cache.weight)
				assert.Empty(t, h.cache.queue)
			})
		})
	}
}

// The least recently used entities are evicted, whatever their type. Entities that are not durable never are.
func TestCacheEvictsTheLeastRecentlyUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFakeHeap(1)
		volatile := h.cachedShop(t, sharding.NewKind("probe", func(sharding.Context) sharding.Entity[msg, int] {
			return &probe{w: &world{}}
		}, sharding.Options[msg, int]{}), nil, 1)
		volatile.want(volatile.ask("a", "add", 1, 0), protocol.StatusOK, "1")
		old, busy := h.cachedShop(t, documentKind, nil, 1), h.cachedShop(t, documentKind, nil, 1)
		old.fill(10, 200_000)
		require.Zero(t, h.cache.Evicted())
		for i := range 200 {
			old.want(old.ask("3", "len", 0, 0), protocol.StatusOK, "200000")
			busy.want(busy.ask(fmt.Sprint(i), "fill", 200_000, 0), protocol.StatusOK, "200000")
			<-time.After(time.Millisecond)
			require.Contains(t, old.EntityIDs(0), "3")
		}
		assert.Equal(t, []string{"3"}, old.EntityIDs(0))
		assert.Contains(t, busy.EntityIDs(0), "190")
		assert.NotContains(t, busy.EntityIDs(0), "0")

		h.other.Store(testLimit) // the rest of the program has grown
		for range 10 {
			h.cache.Trim()
		}
		assert.InDelta(t, testLimit/minCapacityPart, h.cache.weight, 700_000, "a minimum stays")
		volatile.want(volatile.ask("a", "add", 1, 0), protocol.StatusOK, "2")
	})
}

// An entity that waits for an effect drops its state. Loaded again, it does not start the effect a second time.
func TestCacheEvictsTheStateOfEntitiesThatWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := make(chan struct{})
		p := &payments{do: func(context.Context) error { <-end; return nil }}
		s := newFakeHeap(1).cachedShop(t, p.kind(durable.Options[debt]{}), nil, 1)
		s.want(s.ask("a", "settle", 5, 0), protocol.StatusOK, "")
		synctest.Wait()
		c := s.find(0, 1).cells["a"]
		assert.Equal(t, evicted, c.evict(testClock()))
		assert.Equal(t, pinned, c.evict(testClock()))
		s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, `""`)
		synctest.Wait()
		assert.Equal(t, evicted, c.evict(testClock()))
		close(end)
		synctest.Wait()
		s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "thanks")
		synctest.Wait()
		assert.Equal(t, 1, p.tries())
		assert.Equal(t, evicted, c.evict(testClock()))
		assert.Zero(t, s.Live())
	})
}

// Remembering stops once memory is full.
func TestRememberStopsWhenMemoryIsFull(t *testing.T) {
	const count = 8 * shardlog.WakeBatch
	synctest.Test(t, func(t *testing.T) {
		store := journal.NewMemory()
		first := newShopOf(t, documentKind, store, 1)
		first.fill(count, 1000)
		first.Close()

		h := newFakeHeap(32)
		s := h.cachedShop(t, documentKind, store, 2)
		s.setRemember(true)
		s.Sweep()
		<-time.After(time.Minute)
		assert.NotZero(t, s.Live())
		assert.Less(t, s.Live()+int64(h.cache.Evicted()), int64(count/2))
	})
}

// Only a few large entities are loaded at once, and loads that hang do not block the others for long.
func TestLargeLoadsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFakeHeap(1)
		s := h.cachedShop(t, documentKind, nil, 1)
		var begun atomic.Int32
		begin := func(n int) {
			begun.Store(0)
			for range n {
				go func() {
					(&cell{shard: s.find(0, 1)}).beginLoad()
					begun.Add(1)
				}()
			}
			synctest.Wait()
		}
		begin(100)
		assert.EqualValues(t, 100, begun.Load(), "small ones")
		s.loads.expected.Store(testLimit / loadPart / 4)
		begin(8)
		assert.EqualValues(t, 4, begun.Load())
		<-time.After(loadTimeout)
		synctest.Wait()
		assert.EqualValues(t, 8, begun.Load())

		<-time.After(loadTimeout)
		s.loads.expected.Store(0)
		h.other.Store(testLimit)
		h.cache.Trim()
		begin(8)
		assert.EqualValues(t, 4, begun.Load(), "small ones while memory is critical")
		<-time.After(2 * loadTimeout)
	})
}

// A flooded entity is refused while its neighbour is still served.
func TestFloodedEntityLeavesSpace(t *testing.T) {
	for _, padding := range []int{0, 500} {
		w := newWorld(t, sharding.Options[msg, int]{})
		w.start(1, 1)
		w.send(1, 1, "hot", msg{Do: "block"})
		m := msg{Add: 1, Reason: strings.Repeat("x", padding)}
		for range 2 * testMessages {
			w.send(1, 1, "hot", m)
		}
		var last uint64
		for range 10 {
			last = w.send(1, 1, "other", m)
		}
		_, refused := w.snapshot()
		assert.Contains(t, refused, "hot")
		if assert.NotContains(t, refused, "other") {
			assert.Equal(t, "10", w.value(t, last))
		}
		close(w.gate)
		eventually(t, w.empty)
	}
}
