package replication

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

// A joiner takes one snapshot, and then the next record and no other (C5).
func TestSnapshotAndThenRecords(t *testing.T) {
	a, b, _ := sites(t)
	tell(1, protocol.Copies{Set: stores(a), Target: b.store, Task: 5}, a, b)
	term, at10 := Term{Epoch: 1}, Mark{At: 10, Hash: 7}
	give := func(m Message) (reply Message) {
		m.Place, m.Term, m.Task = here, term, 5
		m.Sum += m.checksum()
		b.out = nil
		if b.step(Received{From: a.self, Message: &m}); len(b.out) > 0 {
			reply = *b.out[0].Message
		}
		return reply
	}
	record := func(after Mark, entity, value string) Message {
		r := Record{Mark: after.next(term, row(entity, value)), Term: term, Rows: row(entity, value)}
		return Message{Kind: Append, Mark: after, Records: []Record{r}, Committed: r.Mark.At}
	}
	offer := Message{Kind: Offer, Try: 1, Mark: at10}
	require.Equal(t, Filled, give(offer).Kind)
	assert.Contains(t, give(Message{Kind: Piece, Try: 1, Number: 2}).Why, "piece 1 of the snapshot got lost")
	assert.Contains(t, give(Message{Kind: Piece, Try: 1, Number: 1, Sum: 1}).Why, "corrupt")
	assert.Contains(t, give(Message{Kind: Piece, Try: 2, Number: 1}).Why, "no such snapshot")
	give(Message{Kind: Piece, Try: 1, Number: 1, Rows: append(row("x", "1"), row("y", "9")...), CompleteAt: 10})

	r11 := record(at10, "x", "2")
	r12 := record(r11.Records[0].Mark, "y", "")
	r13 := record(r12.Records[0].Mark, "z", "3")
	for range 2 {
		assert.EqualValues(t, 11, give(r11).Mark.At)
	}
	assert.NotEqual(t, Ack, give(r13).Kind, "13 before 12")
	assert.EqualValues(t, 11, b.end())
	assert.Contains(t, give(record(at10, "x", "7")).Why, "another record at position 11")
	assert.EqualValues(t, 12, give(r12).Mark.At)
	assert.Equal(t, Refused, give(offer).Kind, "a second snapshot")
	r13.Records[0].Rows = row("z", "4")
	assert.Contains(t, give(r13).Why, "record 13 came damaged")
	assert.Equal(t, map[string]string{"x": "2"}, b.rows)
}

// The target has caught up, and the owner appends one more record before it learns that the target is in the set. That
// record is not committed, and so no handoff ends, before the target has it (C1).
func TestJoiningWindow(t *testing.T) {
	a, b, _ := sites(t)
	tell(1, protocol.Copies{Set: stores(a), Target: b.store, Task: 5}, a, b)
	talk(a, b)
	a.set("x", "1")
	require.Equal(t, a.end(), a.committed, "a joiner that receives its snapshot delays no commit")
	a.scan()
	talk(a, b)
	require.Len(t, a.asked, 1)
	a.set("x", "2")
	assert.Less(t, a.committed, a.end())
	talk(a, b)
	assert.Equal(t, a.end(), a.committed)
}

// Writers do not wait behind the backlog of a joiner.
func TestBacklogHoldsUpNobody(t *testing.T) {
	a, b, _ := sites(t)
	tell(1, protocol.Copies{Set: stores(a), Target: b.store, Task: 5}, a, b)
	talk(a, b)
	a.set("x", strings.Repeat("x", peerWindow/2))
	a.scan()
	a.to(b)
	b.to(a)
	a.set("x", "2")
	assert.Equal(t, a.end(), a.committed)
	talk(a, b)
	assert.Len(t, a.asked, 1)
}

// The owner alone has x = 2 when it dies. Its rows still have x = 1, so its successor can truncate the record (C4).
func TestSuccessorTruncatesAnUncommittedRecord(t *testing.T) {
	a, b, c := pair(t)
	a.set("x", "2")
	a.set("x", "3")
	a.restart()
	c.Standby = a.store
	tell(2, c, b, a)
	b.step(Opened{here, 2})
	talk(a, b)
	b.wait(time.Second)
	talk(a, b)
	assert.Equal(t, map[string]string{"x": "1"}, a.rows)
	assert.Empty(t, a.log)
	assert.False(t, b.m.Busy(), "nothing is left to do")
}

// A new owner has a record that its follower lacks. It is not readable before the follower has it too (C3).
func TestNewOwnerTellsNothingThatItCanLose(t *testing.T) {
	a, b, c := pair(t)
	a.hangs = true
	a.set("x", "2")
	a.to(b)
	a.restart()
	c.Standby = a.store
	tell(2, c, b, a)
	assert.True(t, b.m.Behind(here))
	b.step(Opened{here, 2})
	assert.Equal(t, "1", b.rows["x"])
	talk(a, b)
	assert.Equal(t, "2", b.rows["x"])
	assert.Equal(t, b.end(), a.end())
}

// An owner that has not heard of its successor gets nothing acknowledged any more.
func TestOldOwnerIsFenced(t *testing.T) {
	a, b, c := pair(t)
	tell(2, c, b)
	b.step(Opened{here, 2})
	b.restart()
	tell(1, c, a, b) // even if the map were old
	a.set("x", "2")
	talk(a, b)
	assert.Less(t, a.committed, a.end())
}

// Records count only if they come from the owner, whatever epoch they name.
func TestWrongSource(t *testing.T) {
	a, b, _ := pair(t)
	a.set("x", "2")
	for range 2 {
		b.step(Received{From: memberOf(2).Member, Message: a.out[0].Message})
		a.out[0].Message.Term.Epoch++
	}
	assert.Less(t, b.end(), a.end())
}

// A standby that restarts goes on from its end (C4).
func TestStandbyRestarts(t *testing.T) {
	a, b, c := pair(t)
	a.set("x", "2")
	talk(a, b)
	b.restart()
	tell(1, c, a, b)
	a.set("y", "3")
	a.out = nil
	a.wait(500 * time.Millisecond)
	talk(a, b)
	assert.Equal(t, a.end(), a.committed)
	assert.Empty(t, a.scans)
	assert.Empty(t, a.asked)
}

// The owner's disk loses a record that the standby has. The owner uses its position again, in the same epoch.
func TestOwnersDiskFails(t *testing.T) {
	a, b, _ := pair(t)
	a.hangs = true
	a.set("x", "2")
	talk(a, b)
	assert.Less(t, a.committed, a.end())
	a.step(Lost{})
	a.load()
	a.step(Opened{here, 1})
	a.set("y", "3")
	talk(a, b)
	a.wait(time.Second)
	talk(a, b)
	assert.Equal(t, map[string]string{"x": "1", "y": "3"}, b.rows)
	assert.Zero(t, a.m.UncommittedBytes())
}

// A silent standby holds up records until the log has taken it out, however long that takes (C1, C2).
func TestSilentStandby(t *testing.T) {
	a, b, _ := pair(t)
	a.set("x", "2")
	a.wait(900 * time.Millisecond)
	require.Empty(t, a.asked)
	a.wait(time.Minute)
	want := protocol.SetChange{
		Shard: 1, Epoch: 1, Number: 6, Task: 6, Set: stores(a), Failed: b.store, Why: reasonSilent,
	}
	assert.Equal(t, want, a.asked[0])
	assert.Less(t, a.committed, a.end())
	tell(1, protocol.Copies{Set: stores(a), Number: 7, Task: 6}, a)
	assert.Equal(t, a.end(), a.committed)
}

// A replica outside the set is wiped after a while. It stays while its shard waits, and under a map that is older than
// the set that it has been in.
func TestReplicaOutsideTheSet(t *testing.T) {
	a, b, _ := pair(t)
	a.set("x", "2")
	talk(a, b)
	b.restart()
	tell(1, protocol.Copies{Set: stores(a), Number: 3}, a, b)
	b.wait(time.Minute)
	require.NotEmpty(t, b.rows)

	out := protocol.Copies{Set: stores(a), Number: 7}
	waits := protocol.ShardRecord{Shard: 1, State: protocol.Waiting, Epoch: 1, Copies: &out}
	b.step(MapChanged{Type: here.Type, Shards: 2, Records: []protocol.ShardRecord{waits}})
	b.wait(time.Minute)
	require.NotEmpty(t, b.rows)
	assert.Equal(t, protocol.Stray{Shard: 1, Epoch: 1, Under: 1, At: uint64(b.end())}, b.strays[0])

	tell(2, out, a, b)
	b.wait(time.Minute)
	assert.Empty(t, b.rows)
	assert.Empty(t, b.log)
	assert.Nil(t, b.head)
	assert.False(t, b.m.Busy())
}

func TestWritesOutrunCopying(t *testing.T) {
	a, b, _ := sites(t)
	tell(1, protocol.Copies{Set: stores(a), Target: b.store, Task: 5}, a, b)
	talk(a, b)
	for range 11 {
		require.Empty(t, a.asked)
		a.set("x", strings.Repeat("x", 1e6))
		a.wait(time.Second)
	}
	assert.Contains(t, a.asked[0].Why, "writes outrun copying")
	assert.Empty(t, a.m.shards[here].records, "the memory is given back")
}

// 1 000 bytes take 10 s, in which 200 more gather; those and the backlog go at 80 a second.
func TestEstimate(t *testing.T) {
	left, known := Progress{Backlog: 200, Rate: 100, Writes: 20}.Left(1000)
	assert.True(t, known)
	assert.Equal(t, 15*time.Second, left)
	_, known = Progress{Rate: 100, Writes: 100}.Left(1)
	assert.False(t, known)
}

// Whatever decodes can be given to an owner and to a follower, and is the same when it is encoded again.
func FuzzMessage(f *testing.F) {
	rows := []Row{{Entity: "\xff", Key: []byte{1}, Value: []byte{}}, {Entity: "x"}}
	for kind := Append; kind <= Ahead; kind++ {
		r := Record{Mark: Mark{At: 2}.next(Term{Epoch: 2}, rows), Term: Term{Epoch: 2}, Rows: rows}
		f.Add(Encode(&Message{
			Kind: kind, Place: here, Term: Term{Epoch: 1}, Try: 1, Task: 6,
			Mark: Mark{At: 2}, Records: []Record{r}, Rows: rows,
		}))
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		m, err := Decode[Message](frame)
		if err != nil {
			return
		}
		require.Equal(t, m.checksum(), must(Decode[Message](Encode(m))).checksum())
		a, b, _ := pair(t)
		a.step(Received{From: b.self, Message: m})
		b.step(Received{From: a.self, Message: m})
		talk(a, b)
	})
}

// The owner's disk comes back with an old state, too recent for the log to know. The standby has changes that it lacks,
// in its rows or only in its log. So the owner serves nothing, and asks to be taken out itself.
func TestOwnerWithAnOldDiskYields(t *testing.T) {
	for round := range 6 {
		a, b, c := pair(t)
		head := *a.head
		for range 1 + round/2 {
			a.set("x", "2")
		}
		talk(a, b)
		a.wait(time.Duration(round%2) * 100 * time.Millisecond)
		talk(a, b)
		a.head, a.rows["x"] = &head, "1"
		a.restart()
		tell(2, c, a, b)
		a.step(Opened{here, 2})
		talk(a, b)
		a.wait(time.Minute)
		require.NotEmpty(t, a.asked)
		for _, asked := range a.asked {
			require.Equal(t, stores(b), asked.Set)
		}
		assert.Less(t, a.committed, a.end())
		tell(3, protocol.Copies{Set: stores(b), Number: 7}, b)
		b.step(Opened{here, 3})
		assert.Equal(t, "2", b.rows["x"])
	}
}

// An operator goes on from an old image, which was made in the middle of a snapshot. Half a snapshot is not served.
func TestOldDiskWithHalfASnapshot(t *testing.T) {
	a, _, _ := sites(t)
	a.head, a.rows["x"] = &Head{Term: Term{Epoch: 1}, Applied: Mark{At: 10}, Filling: true}, "1"
	a.restart()
	tell(2, protocol.Copies{Set: stores(a)}, a)
	a.step(Opened{here, 2})
	a.set("y", "2")
	assert.Equal(t, map[string]string{"y": "2"}, a.rows)
	assert.False(t, a.head.Filling)
}
