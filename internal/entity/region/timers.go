package region

import (
	"container/heap"
	"maps"
	"slices"

	"github.com/droverhq/drover/sharding"
)

// timers says when to visit each shard that waits for something. A tick costs only what is due, since all shards may
// be waiting.
type timers struct {
	waiting map[sharding.ShardID]struct{}
	queue   timerHeap
}

// timer is stale once its time differs from its shard's timerAt.
type timer struct {
	at    sharding.Instant
	shard sharding.ShardID
}

type timerHeap []timer

func (h timerHeap) Len() int      { return len(h) }
func (h timerHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h timerHeap) Less(i, j int) bool {
	return h[i].at < h[j].at || h[i].at == h[j].at && h[i].shard < h[j].shard
}
func (h *timerHeap) Push(v any) { *h = append(*h, v.(timer)) }
func (h *timerHeap) Pop() any {
	last := len(*h) - 1
	v := (*h)[last]
	*h = (*h)[:last]
	return v
}

// set has a tick visit the shard at that time, or earlier.
func (t *timers) set(sh *shard, at sharding.Instant) {
	t.waiting[sh.record.Shard] = struct{}{}
	at = max(at, 1)
	if sh.timerAt != 0 && sh.timerAt <= at {
		return
	}
	sh.timerAt = at
	heap.Push(&t.queue, timer{at, sh.record.Shard})
}

// shards returns all waiting shards, sorted.
func (t *timers) shards() []sharding.ShardID { return slices.Sorted(maps.Keys(t.waiting)) }

// takeDue clears the timers that are due, and returns their shards, sorted.
func (t *timers) takeDue(shards []shard, now sharding.Instant) (due []sharding.ShardID) {
	for len(t.queue) > 0 && t.queue[0].at <= now {
		first := heap.Pop(&t.queue).(timer)
		if sh := &shards[first.shard]; sh.timerAt == first.at {
			sh.timerAt = 0
			due = append(due, first.shard)
		}
	}
	slices.Sort(due)
	return due
}

// tick handles deadlines, timeouts and repeats.
func (r *Region) tick() {
	for _, id := range r.timers.takeDue(r.shards, r.now) {
		sh := &r.shards[id]
		r.expire(sh)
		r.expireHolds(sh)
		r.requestOwner(sh)
		r.requestStream(sh)
		if sh.report != nil && r.now >= sh.reportedAt.Add(r.cfg.AskHomeEvery) {
			r.reports.send(sh, r.now)
		}
		buffered := len(sh.unsent) + len(sh.arrived) + len(sh.ahead) + len(sh.receiver.Blocked())
		if buffered == 0 && sh.report == nil && !sh.wanted {
			delete(r.timers.waiting, id)
		} else {
			r.timers.set(sh, sh.nextTimer(&r.cfg, r.now))
		}
	}
	if r.lease.extendDue && !r.lease.expired && r.now >= r.lease.extendAt {
		r.extendLease()
	}
	if at := r.reports.stoppingAt; at > 0 && r.now >= at.Add(r.cfg.AskHomeEvery) {
		r.deregister()
	}
	r.expireEarly()
	if r.now >= r.peers.forgetAt {
		r.quota.Forget(r.peers.forget(r.now), r.now)
	}
}

// nextTimer returns when a waiting shard is next due. That is within AskHomeEvery, because an event may change what the
// shard waits for.
func (sh *shard) nextTimer(cfg *Config, now sharding.Instant) sharding.Instant {
	next := now.Add(cfg.AskHomeEvery)
	by := func(at sharding.Instant) {
		if at > 0 {
			next = min(next, at)
		}
	}
	for i := range sh.unsent {
		by(sh.unsent[i].Deadline)
	}
	for i := range sh.arrived {
		by(sh.arrived[i].Deadline)
	}
	for i := range sh.ahead {
		by(sh.ahead[i].Deadline)
		by(sh.ahead[i].At.Add(forgetAfter))
	}
	for _, w := range sh.receiver.Blocked() {
		for _, m := range w.Held() {
			by(m.Deadline)
		}
		if sh.active() {
			by(w.HeldSince().Add(sh.holdTimeout(cfg)))
		}
	}
	if sh.askedAt > 0 {
		by(sh.askedAt.Add(cfg.AskHomeEvery))
	}
	if sh.report != nil {
		by(sh.reportedAt.Add(cfg.AskHomeEvery))
	}
	return next
}
