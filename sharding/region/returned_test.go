package region

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

func TestBacklogAheadOfTheMapMayFillTheBuffers(t *testing.T) {
	for from, want := range map[string]int{"a": 10, "c": 5} { // only the owner has a backlog to forward
		budget := NewBudget(10, 0)
		r := New(Config{Self: member("b"), Type: "t", NumShards: 1, Hosts: true, Budget: budget})
		step := func(ev Event) []Command { return r.Step(ms(1000), ev) }
		step(MemberCame{member("a")})
		step(MemberCame{member("c")})
		home := protocol.ShardRecord{State: protocol.Homed, Owner: member("a"), Epoch: 1, Granted: 1}
		step(MapChanged{Records: []protocol.ShardRecord{home}})
		for n := range uint64(12) {
			step(Arrived{member(from), &protocol.Deliver{
				Type: "t", Epoch: 2, Origin: 1, Hops: 1, Sender: member("a"), Seq: n + 1, Entity: "e",
			}})
		}
		home.Owner, home.Source, home.Epoch, home.Granted = member("b"), member("a"), 2, 2
		out := step(MapChanged{Records: []protocol.ShardRecord{home}})
		out = append(out, step(Ordered{&protocol.StartShard{Type: "t", Shard: home, Handed: true}})...)
		out = append(out, step(Covered{Revision: sharding.Revision{Index: 2}, Until: ms(60_000)})...)
		assert.Len(t, deliveries(out), want, "from %s", from)
		assert.Equal(t, NewBudget(10, 0), budget, "all space is free again")
	}
}
