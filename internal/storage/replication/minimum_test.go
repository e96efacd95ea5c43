package replication

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// strictPair is pair with a minimum of two, and a third site.
func strictPair(t *testing.T) (a, b, c *site, set protocol.Copies) {
	a, b, set = pair(t)
	_, _, c = sites(t)
	set.Min, set.Number = 2, 7
	tell(1, set, a, b, c)
	return a, b, c, set
}

// settle lets the owner and the others talk for half a second.
func settle(owner *site, others ...*site) {
	for range 5 {
		owner.wait(100 * time.Millisecond)
		if len(owner.scans) > 0 {
			owner.scan()
		}
		for _, o := range others {
			talk(owner, o)
		}
	}
}

func (s *site) lastAsked() protocol.SetChange {
	require.NotEmpty(s.t, s.asked)
	return s.asked[len(s.asked)-1]
}

func TestStalledReplicaBlocksWritesUntilItAnswers(t *testing.T) {
	a, b, _, _ := strictPair(t)
	a.set("x", "2")
	a.wait(2 * time.Second)
	assert.Equal(t, stores(a, b), a.lastAsked().Set)
	assert.Equal(t, stores(b), a.lastAsked().Stalled)
	assert.Contains(t, a.m.Blocked(here), "needs its replica on node b")
	assert.Positive(t, a.m.BlockedBytes())

	settle(a, b)
	assert.Empty(t, a.m.Blocked(here))
	assert.Equal(t, a.end(), a.committed)
}

func TestOwnerYieldsIfItsReopenedDiskLacksACommittedRecord(t *testing.T) {
	a, b, _, _ := strictPair(t)
	settle(a, b)
	before := *a.head
	a.set("x", "2")
	talk(a, b)
	require.Equal(t, a.end(), a.committed)

	a.head, a.rows["x"] = &before, "1"
	a.step(Lost{})
	a.load()
	a.step(Opened{here, 1})
	settle(a, b)
	assert.Equal(t, a.store, a.lastAsked().Failed)
	assert.Equal(t, stores(b), a.lastAsked().Set)
}

// withFormer returns three sites. c has dropped out of the set, and has missed x = 2.
func withFormer(t *testing.T) (a, b, c *site, set protocol.Copies) {
	a, b, c, set = strictPair(t)
	set.Second, set.Task = c.store, 9
	tell(1, set, a, b, c)
	settle(a, b, c)
	set.Set, set.Number, set.Task = stores(a, b, c), 10, 10
	tell(1, set, a, b, c)
	settle(a, b, c)
	set.Set, set.Second, set.Former, set.Number = stores(a, b), sharding.Incarnation{}, stores(c), 11
	tell(1, set, a, b, c)
	a.set("x", "2")
	settle(a, b)
	a.out, a.asked = nil, nil
	return a, b, c, set
}

func TestFormerReplicaCatchesUpFromANewOwner(t *testing.T) {
	a, b, c, set := withFormer(t)
	c.restart()
	set.Standby, set.Second, set.Task = a.store, c.store, 12
	tell(2, set, b, a, c)
	for range 3 {
		b.wait(100 * time.Millisecond)
		talk(b, a)
		talk(b, c)
	}
	assert.Empty(t, b.scans, "no snapshot")
	assert.Equal(t, "2", c.rows["x"])
	assert.ElementsMatch(t, stores(a, b, c), b.lastAsked().Set)
}

func TestDelayedRefusalDoesNotEvictARebuiltReplica(t *testing.T) {
	a, b, c, set := withFormer(t)
	set.Second, set.Task = c.store, 12
	tell(1, set, a, b, c)
	settle(a, b, c)
	set.Set, set.Former, set.Number, set.Task = stores(a, b, c), nil, 13, 13
	tell(1, set, a, b, c)
	refuse := func(number uint64) {
		a.asked = nil
		a.step(Received{From: c.self, Message: &Message{
			Kind: Refused, Place: here, Term: a.head.Term, Why: reasonCorrupt, Lost: true, Number: number,
		}})
	}
	refuse(10)
	assert.Empty(t, a.asked)
	refuse(13)
	assert.Equal(t, c.store, a.lastAsked().Failed)
}

// The records that a replica offered to continue from may not have been durable when its disk failed.
func TestRepeatedOfferIsRefusedAfterADiskFailure(t *testing.T) {
	a, b, c, set := withFormer(t)
	set.Second, set.Task = c.store, 12
	tell(1, set, a, b, c)
	offer := Received{From: a.self, Message: &Message{
		Kind: Offer, Place: here, Term: a.head.Term, Try: 9, Task: 12, Resume: true,
		Mark: c.m.shards[here].mark(c.end()),
	}}
	reply := func() Kind {
		c.out = nil
		c.step(offer)
		return c.out[len(c.out)-1].Message.Kind
	}
	require.Equal(t, Filled, reply())
	require.Equal(t, Filled, reply())
	c.step(Lost{})
	c.load()
	assert.Equal(t, Refused, reply())
}

func TestSalvagePrefersNeitherALaggingNorACorruptReplica(t *testing.T) {
	a, b, c, set := withFormer(t)
	set.Standby, set.Second, set.Task = a.store, c.store, 12
	tell(2, set, b, c)
	b.to(c)
	c.to(b)
	b.to(c)
	require.EqualValues(t, 2, c.head.Term.Epoch)
	remains := func(s *site) Remains { return Remains{Store: s.store, Replicas: []Kept{{Place: here, Head: *s.head}}} }
	assert.Equal(t, 1, Salvaged([]Remains{remains(c), remains(a)}).Best[here].From)

	damaged := remains(a)
	damaged.Replicas[0].Head.Corrupt = true
	assert.Equal(t, 1, Salvaged([]Remains{damaged, remains(a)}).Best[here].From)
}

func TestBlockedShardGetsItsReplicaFirst(t *testing.T) {
	a, b, c := sites(t)
	records := make([]protocol.ShardRecord, 50)
	for i := range records {
		records[i] = protocol.ShardRecord{
			Shard: sharding.ShardID(i), State: protocol.Homed, Owner: a.self, Epoch: 1,
			Copies: &protocol.Copies{Set: stores(a, b), Standby: c.store, Second: b.store, Min: 2, Task: 1},
		}
	}
	records[49].Copies.Set = stores(a)
	a.step(MapChanged{Type: here.Type, Shards: uint32(len(records)), Records: records})
	assert.EqualValues(t, 49, a.m.Joins()[0].Place.Shard)
}

func TestConfirmationsAreSpreadOverTicks(t *testing.T) {
	a, b, _ := sites(t)
	records := make([]protocol.ShardRecord, 10*confirmsPerTick)
	for i := range records {
		records[i] = protocol.ShardRecord{
			Shard: sharding.ShardID(i), State: protocol.Homed, Owner: a.self, Epoch: 1,
			Copies: &protocol.Copies{Set: stores(a, b), Standby: b.store, Min: 2},
		}
	}
	b.step(MapChanged{Type: here.Type, Shards: uint32(len(records)), Records: records})
	assert.Equal(t, len(records), b.m.Recovering())
	for tick := 1; tick <= 10; tick++ {
		b.wait(time.Millisecond)
		require.Len(t, b.out, tick*confirmsPerTick)
	}
}

// Records of an earlier attempt may complete the joiner's replica between its answer and the offer that overwrites it.
func TestSourceIsVerifiedForAReplicaThatIsAlmostComplete(t *testing.T) {
	a, b, c, set := withFormer(t)
	set.Second, set.Task = c.store, 12
	tell(1, set, a, b, c)
	c.m.shards[here].head.CompleteAt = c.end() + 1
	for range 2 {
		a.wait(100 * time.Millisecond)
		talk(a, b)
		talk(a, c)
	}
	require.NotEmpty(t, a.scans)
	assert.True(t, a.scans[0].Verify)
	assert.False(t, c.head.Filling)
}

func TestOwnerYieldsToTheNextReplicaIfTheFirstLeavesTheSet(t *testing.T) {
	a, b, c, set := withFormer(t)
	set.Second, set.Task = c.store, 12
	tell(1, set, a, b, c)
	settle(a, b, c)
	set.Set, set.Former, set.Number, set.Task = stores(a, b, c), nil, 13, 13
	tell(1, set, a, b, c)
	ahead := func(from *site) {
		a.asked = nil
		a.step(Received{From: from.self, Message: &Message{Kind: Ahead, Place: here, Term: a.head.Term}})
	}
	ahead(c)
	require.Equal(t, stores(c, b), a.lastAsked().Set)

	set.Set, set.Second, set.Number = stores(a, b), sharding.Incarnation{}, 14
	tell(1, set, a, b, c)
	ahead(b)
	assert.Equal(t, stores(b), a.lastAsked().Set)
	assert.Equal(t, a.store, a.lastAsked().Failed)
}
