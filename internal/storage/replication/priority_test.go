package replication

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// transfers has the shards of several types copied to one receiver, in snapshots that never end.
type transfers struct {
	receiver *site
	senders  []*site
	pieces   map[sharding.TypeName]int
	shards   map[sharding.TypeName]map[sharding.ShardID]bool // that have sent a piece
}

func (x *transfers) tell(from *site, t sharding.TypeName, c protocol.Copies) {
	ev := MapChanged{Type: t, Shards: 8}
	c.Set, c.Task = stores(from), 1
	for i := range sharding.ShardID(8) {
		ev.Records = append(ev.Records,
			protocol.ShardRecord{Shard: i, State: protocol.Homed, Owner: from.self, Epoch: 1, Copies: &c})
	}
	x.receiver.step(ev)
	from.step(ev)
}

// run answers each scan after 50 ms, and counts the pieces.
func (x *transfers) run(d time.Duration) {
	x.pieces, x.shards = map[sharding.TypeName]int{}, map[sharding.TypeName]map[sharding.ShardID]bool{}
	for range d / (50 * time.Millisecond) {
		x.receiver.wait(50 * time.Millisecond)
		for _, s := range x.senders {
			s.wait(50 * time.Millisecond)
			talk(s, x.receiver)
			scans := s.scans
			s.scans = nil
			for _, scan := range scans {
				t := scan.Place.Type
				if x.pieces[t]++; x.shards[t] == nil {
					x.shards[t] = map[sharding.ShardID]bool{}
				}
				x.shards[t][scan.Place.Shard] = true
				s.step(Scanned{Scan: scan, Rows: row("x", "1"), Next: []byte("more")})
			}
			require.Empty(s.t, s.asked, "no join is given up")
		}
	}
}

// A repair gets slots at once, and most of the pieces, whether the moves come from its sender or from another node.
func TestRepairsOutrankMoves(t *testing.T) {
	for name, sameSender := range map[string]bool{"at the sender": true, "at the receiver": false} {
		t.Run(name, func(t *testing.T) {
			a, b, c := sites(t)
			x, mover := &transfers{receiver: b, senders: []*site{a, c}}, c
			if sameSender {
				mover = a
			}
			x.tell(mover, "moves", protocol.Copies{Target: b.store, Min: 1})
			x.run(5 * time.Second)
			require.Len(t, x.shards["moves"], 4)

			x.tell(a, "single", protocol.Copies{Standby: b.store, Min: 1})
			x.run(time.Minute)
			require.Len(t, x.shards["single"], 4)
			require.Len(t, x.shards["moves"], 4, "they continue")
			require.Greater(t, x.pieces["single"], 10*x.pieces["moves"])

			x.tell(mover, "blocked", protocol.Copies{Standby: b.store, Min: 2})
			x.run(time.Minute)
			require.Len(t, x.shards["blocked"], 4)
			require.Greater(t, x.pieces["blocked"], 10*x.pieces["single"])
		})
	}
}

// A move that waits for a slot becomes a repair when its shard is to have a standby and has none.
func TestPriorityFollowsTheMap(t *testing.T) {
	a, b, c := sites(t)
	x := &transfers{receiver: b, senders: []*site{a}}
	x.tell(a, "first", protocol.Copies{Target: b.store, Min: 1})
	x.tell(a, "second", protocol.Copies{Target: b.store, Min: 1})
	x.run(5 * time.Second)
	require.Empty(t, x.shards["second"])
	x.tell(a, "second", protocol.Copies{Target: b.store, Standby: c.store, Min: 1})
	x.run(5 * time.Second)
	require.Len(t, x.shards["second"], 4)
}

// Only the owner knows that a replica in the set has stalled, so it tells the receiver.
func TestReplacementOfAStalledReplicaOutranksMoves(t *testing.T) {
	a, c, set := pair(t)
	b := &site{t: t, rows: map[string]string{}, log: map[Position]Record{}, now: 1}
	b.self, b.store = memberOf(2).Member, memberOf(2).Info.Store
	b.restart()
	x := &transfers{receiver: b, senders: []*site{a}}
	x.tell(a, "moves", protocol.Copies{Target: b.store, Min: 1})
	x.run(time.Second)
	set.Min, set.Number, set.Task = 2, 7, 7
	tell(1, set, a, c)
	a.set("x", "2")
	a.wait(2 * time.Second) // c does not answer
	set.Standby, set.Task = b.store, 8
	tell(1, set, a, b)
	talk(a, b)
	require.True(t, slices.ContainsFunc(a.scans, func(s Scan) bool { return s.Place == here }))
}

// The only replica on a node that leaves does not wait for a rebalance.
func TestDrainsOutrankMoves(t *testing.T) {
	a, b, c := sites(t)
	x := &transfers{receiver: b, senders: []*site{a, c}}
	x.tell(c, "moves", protocol.Copies{Target: b.store, Min: 1})
	x.run(5 * time.Second)
	members := []protocol.MemberRecord{memberOf(0), memberOf(1), memberOf(2)}
	members[0].Draining = true
	for _, s := range []*site{a, b, c} {
		s.step(MapAdvanced{Members: members})
	}
	x.tell(a, "drained", protocol.Copies{Target: b.store, Min: 1})
	x.run(time.Minute)
	require.Greater(t, x.pieces["drained"], 10*x.pieces["moves"])
}
