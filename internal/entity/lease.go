package entity

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// lease is the sharding.Instant from which on no message begins. Shards that were extended together share one, so a
// renewal takes one store for all of them, however many they are.
type lease struct{ until atomic.Int64 }

// extension is the latest Extend. The runtime forgets it as soon as a shard starts or is suspended.
type extension struct {
	shards []protocol.ShardEpoch
	lease  *lease
}

// isOf says that it was given this very list.
func (e *extension) isOf(shards []protocol.ShardEpoch) bool {
	return e != nil && len(shards) > 0 && len(e.shards) == len(shards) && &e.shards[0] == &shards[0]
}

// until gives the sharding.Instant at which the shard's lease ends; 0: it has none.
func (s *shard) until() int64 {
	if l := s.lease.Load(); l != nil {
		return l.until.Load()
	}
	return 0
}

// mayServe reports whether both leases hold. The order of the two checks matters: see Deadline.Covers.
func (s *shard) mayServe(now sharding.Instant) bool {
	return s.rt.cfg.ShortLease.Covers(now) && int64(now) < s.until()
}

// awaitLease is mayServe for a caller that cannot be parked. It waits for the short lease, which an idle node lacks.
func (s *shard) awaitLease(ctx context.Context) bool {
	for {
		now := s.rt.cfg.Now()
		if s.mayServe(now) {
			return true
		}
		if int64(now) >= s.until() || wait.For(ctx, time.Millisecond) != nil {
			return false
		}
	}
}

// Extend lets the shards' entities begin messages until until. The caller must not change the list afterwards.
func (r *Runtime) Extend(shards []protocol.ShardEpoch, until sharding.Instant) {
	now := int64(r.cfg.Now())
	if last := r.extended; last.isOf(shards) && now < last.lease.until.Load() {
		last.lease.until.Store(int64(until))
	} else {
		r.newLease(shards, now, int64(until))
	}
	r.Resume()
}

// Resume wakes the entities that wait for a lease. One that parks after this finds the lease extended.
func (r *Runtime) Resume() {
	for _, s := range r.lived.takeLeased(int64(r.cfg.Now())) {
		s.unpark()
	}
}

// newLease gives the shards a lease that no other shard has.
func (r *Runtime) newLease(shards []protocol.ShardEpoch, now, until int64) {
	l := &lease{}
	l.until.Store(until)
	r.extended = &extension{shards, l}
	r.changing.Lock()
	defer r.changing.Unlock()
	for _, se := range shards {
		s := r.find(se.Shard, se.Epoch)
		if s == nil {
			continue
		}
		if now >= s.until() {
			s.since.Store(now)
		}
		s.lease.Store(l)
	}
}

// unpark has those go on that wait for the lease.
func (s *shard) unpark() {
	s.mu.Lock()
	parked := s.parked
	s.parked = nil
	s.mu.Unlock()
	for _, c := range parked {
		c.unpark()
	}
}

// Suspend lets nothing begin until the next Extend; what is in memory stays.
func (r *Runtime) Suspend(shards []protocol.ShardEpoch) {
	r.extended = nil
	r.changing.Lock()
	defer r.changing.Unlock()
	for _, se := range shards {
		if s := r.find(se.Shard, se.Epoch); s != nil {
			s.lease.Store(nil)
		}
	}
}
