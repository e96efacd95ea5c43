package replication

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// link is a connection with the transport's bounded queue, which drops what does not fit.
type link struct {
	from, to       *site
	queue          []*Message
	queued, credit int64
}

const linkQueue = 16 << 20

func sizeOf(m *Message) (bytes int64) {
	for _, r := range m.Records {
		bytes += Size(r.Rows)
	}
	return bytes + overhead
}

func (l *link) enqueue() {
	for _, c := range l.from.out {
		if size := sizeOf(c.Message); len(l.queue) == 0 || l.queued+size <= linkQueue {
			l.queue, l.queued = append(l.queue, c.Message), l.queued+size
		}
	}
	l.from.out = nil
}

// carry delivers up to so many bytes. Answers return at once.
func (l *link) carry(bytes int64) {
	l.enqueue()
	for l.credit += bytes; len(l.queue) > 0 && sizeOf(l.queue[0]) <= l.credit; l.enqueue() {
		m := l.queue[0]
		l.queue, l.queued, l.credit = l.queue[1:], l.queued-sizeOf(m), l.credit-sizeOf(m)
		l.to.step(Received{From: l.from.self, Message: m})
		l.to.to(l.from)
	}
	if len(l.queue) == 0 {
		l.credit = 0
	}
}

// manyPairs has a own some shards, with b as their standby.
func manyPairs(t *testing.T, shards int) (a, b *site, places []Place) {
	a, b, _ = sites(t)
	ev := MapChanged{Type: "doc", Shards: uint32(shards)}
	var empty Loaded
	for i := range sharding.ShardID(shards) {
		places = append(places, Place{ev.Type, i})
		empty.Replicas = append(empty.Replicas, Kept{Place: places[i]})
		ev.Records = append(ev.Records, protocol.ShardRecord{
			Shard: i, State: protocol.Homed, Owner: a.self, Epoch: 1,
			Copies: &protocol.Copies{Set: stores(a, b), Standby: b.store},
		})
	}
	for _, s := range []*site{a, b} {
		s.step(empty)
		s.step(ev)
	}
	for _, p := range places {
		a.step(Opened{p, 1})
	}
	talk(a, b)
	return a, b, places
}

// Callers write more at once than a connection's queue holds. The network carries it all in half a second, so no
// standby is evicted, and every shard makes progress.
func TestBurstEvictsNoStandby(t *testing.T) {
	const burst, perSecond, step = 56 << 20, 120 << 20, 25 * time.Millisecond
	for _, c := range []struct{ shards, size int }{{56, 64 << 10}, {7, 8 << 20}} {
		t.Run(fmt.Sprint(c.shards, " shards"), func(t *testing.T) {
			a, b, places := manyPairs(t, c.shards)
			l, rows := link{from: a, to: b}, []Row{{Entity: "x", Value: make([]byte, c.size)}}
			for range 2 * time.Second / step {
				for _, p := range places {
					if s := a.m.shards[p]; s.owner.committed == s.end() {
						for range burst / c.shards / c.size {
							a.step(Appended{Place: p, Epoch: 1, Rows: rows, Batched: true})
						}
					}
				}
				a.now, b.now = a.now.Add(step), b.now.Add(step)
				a.step(Ticked{})
				l.carry(perSecond / int64(time.Second/step))
			}
			require.Zero(t, len(a.asked), "requests to evict")
			for _, p := range places {
				require.Greater(t, a.m.shards[p].owner.committed, Position(1), p)
			}
		})
	}
}

// Disks stall together on shared storage, and in turn when the load fills their memtables. A standby whose disk is no
// worse than the owner's stays in the set.
func TestCommonStallEvictsNoStandby(t *testing.T) {
	const stall = 1200 * time.Millisecond
	resume := func(s *site) {
		s.hangs = false
		s.step(Written{len(s.m.pending)})
	}
	for _, together := range []bool{true, false} {
		t.Run(fmt.Sprint("together ", together), func(t *testing.T) {
			a, b, _ := pair(t)
			a.hangs, b.hangs = true, together
			a.set("x", "2")
			talk(a, b)
			a.wait(stall)
			if resume(a); !together {
				b.hangs = true
				a.set("x", "3")
				talk(a, b)
				a.wait(stall)
			}
			resume(b)
			talk(a, b)
			require.Zero(t, len(a.asked), "requests to evict")
			require.Equal(t, a.end(), a.committed)

			a.wait(11 * time.Second)
			talk(a, b)
			a.set("x", "4")
			a.wait(stall)
			require.NotEmpty(t, a.asked, "the owner's disk has been healthy for a while")
		})
	}
}

// Shards that wait for the connection do not keep a silent standby in the set.
func TestBurstEvictsSilentStandby(t *testing.T) {
	a, _, places := manyPairs(t, 56)
	rows := []Row{{Entity: "x", Value: make([]byte, 1<<20)}}
	for _, p := range places {
		a.step(Appended{Place: p, Epoch: 1, Rows: rows, Batched: true})
	}
	a.wait(1100 * time.Millisecond)
	require.Equal(t, len(places), len(a.asked))
}

// The connection is slow, or pauses for less than the timeout. The time that a shard waits behind others does not
// count as silence, even after the pause has made it resend.
func TestPauseInBurstEvictsNoStandby(t *testing.T) {
	const burst, step = 56 << 20, 25 * time.Millisecond
	for _, c := range []struct {
		shards    int
		perSecond int64
		pause     time.Duration
	}{
		{7, 60 << 20, 300 * time.Millisecond}, {56, 60 << 20, 300 * time.Millisecond},
		{56, 120 << 20, 600 * time.Millisecond}, {56, 25 << 20, 0}, {56, 8 << 20, 0},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			a, b, places := manyPairs(t, c.shards)
			l, rows := link{from: a, to: b}, []Row{{Entity: "x", Value: make([]byte, burst/c.shards)}}
			for _, p := range places {
				a.step(Appended{Place: p, Epoch: 1, Rows: rows, Batched: true})
			}
			for passed := step; a.m.UncommittedBytes() > 0 && passed < 10*time.Second; passed += step {
				a.now, b.now = a.now.Add(step), b.now.Add(step)
				a.step(Ticked{})
				if l.enqueue(); passed > c.pause {
					l.carry(c.perSecond / int64(time.Second/step))
				}
				require.Zero(t, len(a.asked), "requests to evict after %v", passed)
			}
			require.Zero(t, a.m.UncommittedBytes())
		})
	}
}

// A replica that alone does not answer is evicted, though its store acknowledges a burst of other shards.
func TestBurstEvictsOnlyTheSilentReplica(t *testing.T) {
	const perSecond, step = 120 << 20, 25 * time.Millisecond
	a, b, places := manyPairs(t, 28)
	b.m.shards[places[0]].epoch = 0 // its map lags
	l, rows := link{from: a, to: b}, []Row{{Entity: "x", Value: make([]byte, 1<<20)}}
	for passed := step; len(a.asked) == 0; passed += step {
		require.Less(t, passed, 2*time.Second)
		for _, p := range places {
			if s := a.m.shards[p]; s.owner.committed == s.end() {
				a.step(Appended{Place: p, Epoch: 1, Rows: rows, Batched: true})
			}
		}
		a.now, b.now = a.now.Add(step), b.now.Add(step)
		a.step(Ticked{})
		l.carry(perSecond / int64(time.Second/step))
	}
	require.Len(t, a.asked, 1)
	require.Equal(t, places[0].Shard, a.asked[0].Shard)
}

// A store that is slow gets no record twice, and one that has lost Appends gets them again.
func TestOnlyLostRecordsAreResent(t *testing.T) {
	for _, lost := range []bool{false, true} {
		t.Run(fmt.Sprint("lost ", lost), func(t *testing.T) {
			a, b, places := manyPairs(t, 40)
			rows := []Row{{Entity: "x", Value: make([]byte, 64<<10)}}
			for _, p := range places {
				a.step(Appended{Place: p, Epoch: 1, Rows: rows})
			}
			if lost {
				a.out = nil
			}
			records := 0
			for a.wait(800 * time.Millisecond); len(a.out) > 0; b.to(a) {
				for _, c := range a.out {
					records += len(c.Message.Records)
				}
				a.to(b)
			}
			require.Equal(t, len(places), records)
			require.Zero(t, a.m.UncommittedBytes())
			require.Empty(t, a.asked)
		})
	}
}

// Replicas whose map lags do not answer. Their records fill the window, or keep a large record out of it.
func TestSilentReplicasThatHoldTheWindowEvictNoOthers(t *testing.T) {
	const step = 25 * time.Millisecond
	for silent, sizes := range map[int][]int{1: {1, storeWindow}, 12: slices.Repeat([]int{1 << 20}, 12)} {
		a, b, places := manyPairs(t, 40)
		l := link{from: a, to: b}
		for i, p := range places {
			size := 1
			if i < len(sizes) {
				size = sizes[i]
			}
			if i < silent {
				b.m.shards[p].epoch = 0
			}
			rows := []Row{{Entity: "x", Value: make([]byte, size)}}
			a.step(Appended{Place: p, Epoch: 1, Rows: rows, Batched: true})
		}
		for range 3 * time.Second / 2 / step {
			a.now, b.now = a.now.Add(step), b.now.Add(step)
			a.step(Ticked{})
			l.carry(1 << 30)
		}
		require.NotEmpty(t, a.asked)
		for _, asked := range a.asked {
			require.Less(t, int(asked.Shard), silent)
		}
		last := a.m.shards[places[39]]
		require.Equal(t, last.end(), last.owner.committed)
	}
}
