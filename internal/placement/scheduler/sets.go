package scheduler

import (
	"math/bits"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/sharding"
)

// ShardQueue is a set of shards that are taken out in rotation, so that none waits for more than one round.
type ShardQueue struct {
	set  metadata.ShardSet
	size int
	next uint32 // the shard at which Pop begins
}

// Len returns the number of shards.
func (q *ShardQueue) Len() int { return q.size }

// Add adds a shard, unless it is in the queue.
func (q *ShardQueue) Add(i uint32) { q.addWord(int(i>>6), 1<<(i&63)) }

func (q *ShardQueue) addWord(w int, word uint64) {
	for len(q.set) <= w {
		q.set = append(q.set, 0)
	}
	q.size += bits.OnesCount64(word &^ q.set[w])
	q.set[w] |= word
}

// fill adds all shards of a type.
func (q *ShardQueue) fill(shards uint32) {
	for first := uint32(0); first < shards; first += 64 {
		q.addWord(int(first>>6), 1<<min(shards-first, 64)-1)
	}
}

// absorb moves the shards of another queue into this one.
func (q *ShardQueue) absorb(other *ShardQueue) {
	for w, word := range other.set {
		q.addWord(w, word)
	}
	*other = ShardQueue{}
}

// Pop removes a shard from a queue that is not empty.
func (q *ShardQueue) Pop() uint32 {
	w := int(q.next>>6) % len(q.set)
	word := q.set[w] >> (q.next & 63) << (q.next & 63)
	for ; word == 0; word = q.set[w] {
		w = (w + 1) % len(q.set)
	}
	i := uint32(w<<6 | bits.TrailingZeros64(word))
	q.set[w] &^= 1 << (i & 63)
	q.next = i + 1
	q.size--
	if q.size == 0 {
		q.next = 0
	}
	return i
}

// delayedQueue has shards that are checked again after a while.
type delayedQueue struct {
	ShardQueue
	since sharding.Instant
}

func (d *delayedQueue) add(i uint32, now sharding.Instant) {
	if d.Len() == 0 {
		d.since = now
	}
	d.Add(i)
}

// release moves the shards to a queue after recheckAfter, or later if so many would keep the leader busy.
func (d *delayedQueue) release(to *ShardQueue, now sharding.Instant) {
	if d.Len() > 0 && now.Sub(d.since) >= max(recheckAfter, 50*costOfStandbys*time.Duration(d.Len())) {
		to.absorb(&d.ShardQueue)
	}
}
