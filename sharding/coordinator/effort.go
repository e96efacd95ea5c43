package coordinator

import (
	"math/bits"
	"time"
)

// One goroutine steps the machine, so renewals and lease expiries wait for whatever else it does. Work that grows with
// the number of shards is therefore done in slices. The machine has no clock, so it charges an estimate for each.
// A step starts no further slice once it has used maxEffort, and background work takes at most half of the time.
// Small clusters never reach either limit.

const (
	maxEffort        = 8 * time.Millisecond
	expiringTogether = 4096 // shards
	fewMembers       = 64
)

// Estimates for one shard, from BenchmarkLargeCluster.
const (
	costOfScan     = 50 * time.Nanosecond // a visit of its columns
	costOfInput    = 2 * costOfScan       // showing it to a strategy
	costOfRecord   = 200 * time.Nanosecond
	costOfStandbys = 2 * time.Microsecond  // a check of its standbys
	costOfHost     = 300 * time.Nanosecond // and of one host that could get one
	costOfReport   = 600 * time.Nanosecond // entering its load
	costOfChange   = 3 * time.Microsecond  // applying an entry to it
)

func (m *Machine) charge(count int, each time.Duration) {
	cost := time.Duration(count) * each
	m.effort += cost
	m.busyUntil = max(m.busyUntil, m.at).Add(2 * cost)
}

// hasTime reports whether background work may go on in this step.
func (m *Machine) hasTime() bool {
	return m.effort < maxEffort && !m.overdue && m.busyUntil.Sub(m.at) < 2*maxEffort
}

// fitsStep reports whether work that cannot be sliced may be done in this step. If it is long, it waits for a step of
// its own.
func (m *Machine) fitsStep(count int, each time.Duration) bool {
	return m.effort == 0 || m.effort+time.Duration(count)*each <= maxEffort
}

// watchInterval is the least time between two looks at the candidates. Each visits every member for each type.
func (m *Machine) watchInterval() time.Duration {
	return min(pace(30*max(len(m.state.members())-fewMembers, 0)*len(m.state.types)), 250*time.Millisecond)
}

// shardQueue is a set of shards that are taken out in rotation, so that none waits for more than one round.
type shardQueue struct {
	set  shardSet
	size int
	next uint32 // the shard at which pop begins
}

func (q *shardQueue) add(i uint32) { q.addWord(int(i>>6), 1<<(i&63)) }

func (q *shardQueue) addWord(w int, word uint64) {
	for len(q.set) <= w {
		q.set = append(q.set, 0)
	}
	q.size += bits.OnesCount64(word &^ q.set[w])
	q.set[w] |= word
}

// fill adds all shards of a type.
func (q *shardQueue) fill(shards uint32) {
	for first := uint32(0); first < shards; first += 64 {
		q.addWord(int(first>>6), 1<<min(shards-first, 64)-1)
	}
}

// absorb moves the shards of another queue into this one.
func (q *shardQueue) absorb(other *shardQueue) {
	for w, word := range other.set {
		q.addWord(w, word)
	}
	*other = shardQueue{}
}

// pop removes a shard from a queue that is not empty.
func (q *shardQueue) pop() uint32 {
	w := int(q.next>>6) % len(q.set)
	word := q.set[w] >> (q.next & 63) << (q.next & 63)
	for ; word == 0; word = q.set[w] {
		w = (w + 1) % len(q.set)
	}
	i := uint32(w<<6 | bits.TrailingZeros64(word))
	q.set[w] &^= 1 << (i & 63)
	q.next = i + 1
	if q.size--; q.size == 0 {
		q.next = 0
	}
	return i
}
