package region

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestBacklogAheadOfTheMapMayFillTheBuffers(t *testing.T) {
	for from, want := range map[string]int{"a": 10, "c": 5} { // only the owner has a backlog to forward
		budget := NewBudget(10, 0)
		r := New(Config{Self: member("b"), Type: "t", NumShards: 1, Hosts: true, Budget: budget})
		step := func(ev Event) []Command { return r.Step(ms(1000), ev) }
		step(session.MemberCame{Member: member("a")})
		step(session.MemberCame{Member: member("c")})
		home := protocol.ShardRecord{State: protocol.Homed, Owner: member("a"), Epoch: 1, Granted: 1}
		step(session.MapChanged{Records: []protocol.ShardRecord{home}})
		for n := range uint64(12) {
			step(Arrived{member(from), &protocol.Deliver{
				Type: "t", Epoch: 2, Origin: 1, Hops: 1, Sender: member("a"), Seq: n + 1, Entity: "e",
			}})
		}
		home.Owner, home.Source, home.Epoch, home.Granted = member("b"), member("a"), 2, 2
		out := step(session.MapChanged{Records: []protocol.ShardRecord{home}})
		out = append(out, step(session.Ordered{
			Directive: &protocol.StartShard{Type: "t", Shard: home, Handed: true},
		})...)
		out = append(out, step(session.Covered{Revision: sharding.Revision{Index: 2}, Until: ms(60_000)})...)
		assert.Len(t, deliveries(out), want, "from %s", from)
		assert.Equal(t, NewBudget(10, 0), budget, "all space is free again")
	}
}

// secondOwner is the region of a, which has taken over from z.
type secondOwner struct {
	*Region
	home protocol.ShardRecord
}

func newSecondOwner(budget Budget) *secondOwner {
	o := &secondOwner{Region: New(Config{Self: member("a"), Type: "t", NumShards: 1, Hosts: true, Budget: budget})}
	for _, name := range []string{"z", "s", "b"} {
		o.step(session.MemberCame{Member: member(name)})
	}
	o.home = protocol.ShardRecord{
		State: protocol.Homed, Owner: member("a"), Source: member("z"), Epoch: 2, Granted: 2, Chain: 1,
	}
	o.step(session.MapChanged{Records: []protocol.ShardRecord{o.home}})
	o.step(session.Ordered{Directive: &protocol.StartShard{Type: "t", Shard: o.home, Handed: true}})
	o.step(session.Covered{Revision: sharding.Revision{Index: 2}, Until: ms(60_000)})
	return o
}

func (o *secondOwner) step(ev Event) []Command { return o.Step(ms(1000), ev) }

// arrive brings a tell of s, either straight or through z.
func (o *secondOwner) arrive(from string, n uint64, entity string) []Command {
	d := &protocol.Deliver{Type: "t", Epoch: o.home.Epoch, Sender: member("s"), Seq: n, Entity: entity}
	if from == "z" {
		d.Origin, d.Hops = 1, 1
	}
	return o.step(Arrived{member(from), d})
}

// handOff returns n tells to the entity y. It reports the last number of s, and counts the dead letters.
func (o *secondOwner) handOff(n int) (last uint64, dead int) {
	o.step(session.Ordered{Directive: &protocol.HandOff{Type: "t", Epoch: o.home.Epoch}})
	ev := Returned{Epoch: o.home.Epoch}
	for range n {
		ev.Messages = append(ev.Messages, &protocol.Deliver{Type: "t", Sender: member("s"), Entity: "y"})
	}
	for _, c := range o.step(ev) {
		if _, is := c.(DeadLetter); is {
			dead++
		}
	}
	return o.shards[0].receiver.Find(member("s")).Last(), dead
}

// Number 3 is missing, and x has handled 4. If 3 may still arrive, no later owner must be able to start it.
func TestRenumberingReopensNoNumberThatMayStillArrive(t *testing.T) {
	notice := func(isConfirmed bool) protocol.SenderDone {
		return protocol.SenderDone{Type: "t", Epoch: 2, Sender: member("s"), From: 1, Seq: 3, Confirmed: &isConfirmed}
	}
	for name, c := range map[string]struct {
		via  string // the way of 1 and 2
		skip Event
		last uint64
		dead int
	}{
		"the source is gone":               {"z", session.MemberGone{Member: member("z")}, 3, 1},
		"the sender has lost the source":   {"z", SenderDoneArrived{member("s"), notice(unconfirmed)}, 3, 1},
		"the source has refused it":        {"z", SenderDoneArrived{member("z"), notice(confirmed)}, 2, 0},
		"it was lost on the direct stream": {"s", Ticked{}, 2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			o := newSecondOwner(nil)
			o.arrive(c.via, 1, "y")
			o.arrive(c.via, 2, "y")
			o.step(c.skip)
			assert.Equal(t, []string{"0/4 to 0"}, deliveries(o.arrive("s", 4, "x")))
			last, dead := o.handOff(2)
			assert.Equal(t, c.last, last)
			assert.Equal(t, c.dead, dead)
			assert.Equal(t, 2-c.dead, o.buffers.messages)
		})
	}
}

type sharedBudget struct{ Budget }

func (sharedBudget) BoundsMailboxes() {}

func TestReturnedMessagesBringTheirCapacity(t *testing.T) {
	for epoch, kept := range map[sharding.Epoch]int{2: 1, 1: 0} { // those of a former epoch are refused
		budget := NewBudget(1, 0)
		o := newSecondOwner(sharedBudget{budget})
		o.arrive("s", 1, "y")
		budget.Take(len("y"), false) // as its mailbox does
		o.step(session.Ordered{Directive: &protocol.HandOff{Type: "t", Epoch: 2}})
		o.step(Returned{Epoch: epoch, Messages: []*protocol.Deliver{{Type: "t", Sender: member("s"), Entity: "y"}}})
		assert.Equal(t, kept, o.BufferedTells())
		assert.Equal(t, kept, budget.(*room).messages)
		assert.Equal(t, kept, budget.(*room).bytes)
	}
}

func TestReturnedMessagesTakeCapacityOfAPlainBudget(t *testing.T) {
	budget := NewBudget(1, 0)
	o := newSecondOwner(budget)
	o.arrive("s", 1, "y")
	o.arrive("s", 2, "y")
	_, dead := o.handOff(2)
	assert.Equal(t, 1, dead)
	assert.Equal(t, 1, budget.(*room).messages)
}
