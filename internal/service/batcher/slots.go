package batcher

import (
	"container/list"
	"context"
	"sync"

	"github.com/google/btree"
)

// slots is a semaphore that is shared fairly among keys. A free slot goes to the waiting key that holds the fewest, and
// among those to the one that was served longest ago. One key may take all slots while no other waits.
type slots struct {
	mu      sync.Mutex
	free    int // 0 while anyone waits
	clock   uint64
	shares  map[string]*share // of the keys that hold or await a slot
	waiting *btree.BTreeG[*share]
}

type share struct {
	key     string
	held    int
	served  uint64    // slots.clock at its arrival or its latest slot; unique
	waiters list.List // of chan struct{}, which is closed to pass a slot
}

func newSlots(n int) *slots {
	before := func(a, b *share) bool { return a.held < b.held || a.held == b.held && a.served < b.served }
	return &slots{free: n, shares: map[string]*share{}, waiting: btree.NewG(8, before)}
}

// take waits for a slot for as long as ctx lasts.
func (s *slots) take(ctx context.Context, key string) error {
	var waiter *list.Element
	granted := make(chan struct{})
	s.update(key, func(k *share) { waiter = k.waiters.PushBack(granted) })
	select {
	case <-granted:
		return nil
	case <-ctx.Done():
	}
	s.update(key, func(k *share) {
		select {
		case <-granted:
			k.held, s.free = k.held-1, s.free+1
		default:
			k.waiters.Remove(waiter)
		}
	})
	return ctx.Err()
}

func (s *slots) release(key string) {
	s.update(key, func(k *share) { k.held, s.free = k.held-1, s.free+1 })
}

// update changes the share of a key, and passes on the free slots.
func (s *slots) update(key string, change func(*share)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.shares[key]
	if k == nil {
		s.clock++
		k = &share{key: key, served: s.clock}
		s.shares[key] = k
	}
	s.waiting.Delete(k)
	change(k)
	s.requeue(k)
	for s.free > 0 && s.waiting.Len() > 0 {
		k, _ = s.waiting.DeleteMin()
		s.clock++
		k.held, k.served, s.free = k.held+1, s.clock, s.free-1
		close(k.waiters.Remove(k.waiters.Front()).(chan struct{}))
		s.requeue(k)
	}
}

func (s *slots) requeue(k *share) {
	if k.waiters.Len() > 0 {
		s.waiting.ReplaceOrInsert(k)
	} else if k.held == 0 {
		delete(s.shares, k.key)
	}
}
