package replication

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// tellAll gives two sites a map in which a owns some shards with the same replicas.
func tellAll(a, b *site, shards int, c protocol.Copies) {
	ev := MapChanged{Type: "doc", Shards: uint32(shards)}
	for i := range sharding.ShardID(shards) {
		ev.Records = append(ev.Records, protocol.ShardRecord{
			Shard: i, State: protocol.Homed, Owner: a.self, Epoch: 1, Copies: &c,
		})
	}
	a.step(ev)
	b.step(ev)
}

func kindsOf(sent []Send) map[Kind]int {
	kinds := map[Kind]int{}
	for _, c := range sent {
		kinds[c.Message.Kind]++
	}
	return kinds
}

func TestManyReplicasCatchUpAtOnce(t *testing.T) {
	a, b, places := manyPairs(t, 100)
	tellAll(a, b, len(places), protocol.Copies{Set: stores(a), Min: 1, Former: stores(b), Number: 1, Task: 1})
	for _, p := range places {
		a.step(Appended{Place: p, Epoch: 1, Rows: row("x", "1")})
	}
	tellAll(a, b, len(places),
		protocol.Copies{Set: stores(a), Min: 1, Former: stores(b), Standby: b.store, Number: 1, Task: 2})
	require.Equal(t, map[Kind]int{Compare: 64}, kindsOf(a.out))
	talk(a, b)
	require.Empty(t, a.scans)
	require.Len(t, a.asked, len(places))
}

// The former replicas have nothing to continue from, so they need snapshots, and those are limited.
func TestSmallJoinsThatNeedSnapshotsWait(t *testing.T) {
	a, b, _ := sites(t)
	tellAll(a, b, 100, protocol.Copies{Set: stores(a), Min: 1, Former: stores(b), Standby: b.store, Task: 1})
	talk(a, b)
	require.Len(t, a.scans, 4)
	require.Len(t, a.m.Joins(), 4)
}

func TestManyNewShardsGetReplicasAtOnce(t *testing.T) {
	a, b, _ := sites(t)
	tellAll(a, b, 100, protocol.Copies{Set: stores(a), Min: 2, Fresh: true, Standby: b.store, Task: 1})
	talk(a, b)
	require.Len(t, a.scans, 64)
}

// Nobody continues the snapshot of a former owner, so it must not keep others from the receiver.
func TestSnapshotOfAFormerOwnerLosesItsSlot(t *testing.T) {
	a, b, c := sites(t)
	tellAll(a, b, 4, protocol.Copies{Set: stores(a), Standby: b.store, Task: 1})
	talk(a, b)
	require.Len(t, a.scans, 4)

	moved := MapChanged{Type: "doc", Shards: 4}
	for i := range sharding.ShardID(4) {
		moved.Records = append(moved.Records, protocol.ShardRecord{
			Shard: i, State: protocol.Homed, Owner: c.self, Epoch: 2,
			Copies: &protocol.Copies{Set: stores(c), Standby: b.store, Task: 2},
		})
	}
	b.step(moved)
	tell(1, protocol.Copies{Set: stores(c), Standby: b.store, Task: 3}, c, b)
	talk(c, b)
	require.Len(t, c.scans, 1)
}

// A snapshot that begins again still has its slot at the receiver, so no other join could use its turn.
func TestRestartedSnapshotsKeepTheirTurns(t *testing.T) {
	for name, interrupt := range map[string]func(a *site){
		"a piece is lost": func(a *site) {
			scans := a.scans
			a.scans = nil
			for _, scan := range scans {
				a.step(Scanned{Scan: scan, Next: []byte("x")})
			}
			a.out, scans, a.scans = nil, a.scans, nil
			for _, scan := range scans {
				a.step(Scanned{Scan: scan, Next: []byte("y")})
			}
			a.scans = nil
		},
		"the sender's disk fails": func(a *site) {
			a.scans = nil
			a.m.handleLost()
			a.load()
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b, _ := sites(t)
			tellAll(a, b, 8, protocol.Copies{Set: stores(a), Standby: b.store, Task: 1})
			talk(a, b)
			require.Len(t, a.scans, 4)
			interrupt(a)
			talk(a, b)
			require.Len(t, a.scans, 4)
		})
	}
}

func TestSnapshotOfAFormerTaskLosesItsSlot(t *testing.T) {
	a, b, c := sites(t)
	tellAll(a, b, 4, protocol.Copies{Set: stores(a), Standby: b.store, Task: 1})
	talk(a, b)
	require.Len(t, a.scans, 4)

	tellAll(a, b, 4, protocol.Copies{Set: stores(a), Standby: b.store, Task: 2})
	other := MapChanged{Type: here.Type, Shards: 2, Records: []protocol.ShardRecord{{
		Shard: here.Shard, State: protocol.Homed, Owner: c.self, Epoch: 1,
		Copies: &protocol.Copies{Set: stores(c), Standby: b.store, Task: 3},
	}}}
	b.step(other)
	c.step(other)
	talk(c, b)
	require.Len(t, c.scans, 1)
}
