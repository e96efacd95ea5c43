package region

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// newMember returns a region that knows the members of these tests, and no owner.
func newMember(name string) *secondOwner {
	o := &secondOwner{Region: New(Config{Self: member(name), Type: "t", NumShards: 1, Hosts: true})}
	for _, name := range []string{"z", "s", "a", "b", "c"} {
		o.step(session.MemberCame{Member: member(name)})
	}
	return o
}

// see shows the result of a handoff, and starts the shard if this region is its owner.
func (o *secondOwner) see(source, owner string, epoch sharding.Epoch) []Command {
	o.home = protocol.ShardRecord{
		State: protocol.Homed, Owner: member(owner), Source: member(source), Epoch: epoch, Granted: uint64(epoch),
		Chain: 1,
	}
	out := o.step(session.MapChanged{Records: []protocol.ShardRecord{o.home}})
	if o.home.Owner == o.cfg.Self {
		o.step(session.Ordered{Directive: &protocol.StartShard{Type: "t", Shard: o.home, Handed: true}})
		o.step(session.Covered{Revision: sharding.Revision{Index: uint64(epoch)}, Until: ms(60_000)})
	}
	return out
}

// hear brings the notices among a peer's commands, through their encoding.
func (o *secondOwner) hear(t *testing.T, from string, commands []Command) (out []Command) {
	t.Helper()
	heard := false
	for _, c := range commands {
		if c, ok := c.(*Transmit); ok && c.To == o.cfg.Self && c.Message.FrameKind() == protocol.FrameSenderDone {
			frame, err := protocol.AppendFrameUnder(protocol.Version, nil, c.Message)
			require.NoError(t, err)
			m, err := protocol.DecodeFrame(frame)
			require.NoError(t, err)
			heard, out = true, append(out, o.step(SenderDoneArrived{member(from), *m.(*protocol.SenderDone)})...)
		}
	}
	require.True(t, heard, "%s sends a notice", from)
	return out
}

// skipThree starts the forwarded numbers 1 and 2 of s, then 4, and returns two messages in a handoff. It reports
// whether the owner has taken 3 for a number that may still arrive, which costs one of those messages.
func (o *secondOwner) skipThree(t *testing.T) (mayArrive bool) {
	t.Helper()
	o.arrive("z", 1, "y")
	o.arrive("z", 2, "y")
	require.Equal(t, []string{"0/4 to 0"}, deliveries(o.arrive("s", 4, "x")))
	last, dead := o.handOff(2)
	require.Equal(t, uint64(2+dead), last)
	return dead > 0
}

// sendThree returns the region of s, which has sent three messages to z.
func sendThree() *secondOwner {
	s := newMember("s")
	s.see("c", "z", 1)
	for range 3 {
		s.step(Submitted{Entity: "y"})
	}
	return s
}

// giveUp returns the commands of s, which has lost its stream to z and sees a as the owner.
func giveUp() []Command {
	s := sendThree()
	s.step(PeerDown{member("z")})
	return s.see("z", "a", 2)
}

func movedFrom(epoch sharding.Epoch) Event {
	return SenderMovedArrived{member("s"), protocol.SenderMoved{Type: "t", Epoch: epoch, From: 1, Seq: 3}}
}

// SenderMoved follows its messages, so an owner that has forwarded none of them knows that no more will arrive.
func TestSenderMovedIsConfirmedAtTheOwner(t *testing.T) {
	a := newSecondOwner(nil)
	a.see("a", "a", 3)
	a.step(movedFrom(2))
	assert.False(t, a.skipThree(t))
}

// The same holds when the sender is the owner. Its number 3 is refused while the shard is between two epochs.
func TestOwnRouteIsConfirmedAtTheOwner(t *testing.T) {
	a := newSecondOwner(nil)
	a.step(session.Ordered{Directive: &protocol.HandOff{Type: "t", Epoch: 2}})
	a.step(Submitted{Entity: "y"})
	a.step(Submitted{Entity: "y"})
	a.step(Submitted{Entity: "y", Mode: protocol.Ask, Ask: 1, Deadline: ms(1500)})
	a.step(ShardStopped{Epoch: 2})
	a.Step(ms(2000), Ticked{})
	a.see("a", "a", 3)
	require.Equal(t, []string{"0/4 to 0"}, deliveries(a.step(Submitted{Entity: "x"})))

	a.step(session.Ordered{Directive: &protocol.HandOff{Type: "t", Epoch: 3}})
	a.step(Returned{Epoch: 3, Messages: []*protocol.Deliver{
		{Type: "t", Sender: member("a"), Entity: "y"}, {Type: "t", Sender: member("a"), Entity: "y"},
	}})
	assert.Equal(t, 2, a.BufferedTells())
}

// A former owner that has missed an owner in between sends the notice for its own messages to an owner whose source it
// is not.
func TestOwnRouteIsConfirmedAtTheSuccessor(t *testing.T) {
	s := newMember("s")
	s.see("z", "s", 1)
	s.step(session.Ordered{Directive: &protocol.HandOff{Type: "t", Epoch: 1}})
	for range 3 {
		s.step(Submitted{Entity: "y"})
	}
	b := newMember("b")
	b.see("a", "b", 3)
	b.hear(t, "s", s.see("a", "b", 3))
	assert.False(t, b.skipThree(t))
}

// A notice that cannot follow its messages through a successor may overtake them.
func TestNoticeThatBypassesASuccessorIsUnconfirmed(t *testing.T) {
	third := func() Event {
		return Arrived{member("s"), &protocol.Deliver{Type: "t", Epoch: 2, Sender: member("s"), Seq: 3, Entity: "x"}}
	}
	for name, fault := range map[string]Event{
		"down": PeerDown{member("b")}, "gone": session.MemberGone{Member: member("b")},
	} {
		t.Run(name, func(t *testing.T) {
			a := newSecondOwner(nil)
			a.see("a", "b", 3)
			a.step(third())
			a.step(fault)
			a.see("c", "a", 5)
			a.step(movedFrom(2))
			assert.True(t, a.skipThree(t))
		})
	}
	t.Run("relayed", func(t *testing.T) {
		a, c := newSecondOwner(nil), newMember("c")
		a.see("a", "b", 3)
		a.step(third())
		a.step(session.MemberGone{Member: member("b")})
		a.see("b", "c", 4)
		c.see("b", "c", 4)
		c.hear(t, "a", a.step(movedFrom(2)))
		assert.True(t, c.skipThree(t))
	})
}

// What a sender has given up may still arrive, whichever way its notice takes.
func TestGiveUpStaysUnconfirmed(t *testing.T) {
	for name, via := range map[string]func(*testing.T, *secondOwner) []Command{
		"relayed": func(t *testing.T, a *secondOwner) []Command {
			a.see("a", "b", 3)
			return a.hear(t, "s", giveUp())
		},
		"queued": func(t *testing.T, a *secondOwner) []Command {
			a.step(session.Ordered{Directive: &protocol.HandOff{Type: "t", Epoch: 2}})
			a.hear(t, "s", giveUp())
			return a.see("a", "b", 3)
		},
		"applied": func(t *testing.T, a *secondOwner) []Command {
			a.hear(t, "s", giveUp())
			return a.see("a", "b", 3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newMember("b")
			b.see("a", "b", 3)
			b.hear(t, "a", via(t, newSecondOwner(nil)))
			assert.True(t, b.skipThree(t))
		})
	}
	t.Run("by the source", func(t *testing.T) {
		a := newMember("a")
		a.see("s", "a", 2)
		a.hear(t, "s", giveUp())
		assert.True(t, a.skipThree(t))
	})
}

// What a former owner has confirmed stays so, whether the next one relays it or has applied it.
func TestRelayedNoticeStaysConfirmed(t *testing.T) {
	for _, applied := range []bool{false, true} {
		z, a, b := newMember("z"), newSecondOwner(nil), newMember("b")
		z.see("z", "a", 2)
		b.see("a", "b", 3)
		if !applied {
			a.see("a", "b", 3)
		}
		out := a.hear(t, "z", z.step(movedFrom(1)))
		b.hear(t, "a", append(out, a.see("a", "b", 3)...))
		assert.False(t, b.skipThree(t), "applied: %v", applied)
	}
}

// Number 3 is confirmed, and a give-up of lower numbers does not change that, here or at the next owner.
func TestGiveUpLeavesHigherNumbersConfirmed(t *testing.T) {
	notices := func(o *secondOwner) {
		for _, n := range []protocol.SenderDone{
			{From: 3, Seq: 3, Confirmed: new(true)}, {From: 1, Seq: 2, Confirmed: new(false)},
		} {
			n.Type, n.Epoch, n.Sender = "t", 2, member("s")
			o.step(SenderDoneArrived{member("z"), n})
		}
	}
	a := newSecondOwner(nil)
	notices(a)
	assert.False(t, a.skipThree(t), "at the owner")

	a, b := newSecondOwner(nil), newMember("b")
	notices(a)
	b.see("a", "b", 3)
	b.hear(t, "a", a.see("a", "b", 3))
	assert.False(t, b.skipThree(t), "at the next owner")
}

// The notice of a closed stream ends all waits, so the confirmed numbers must reach the successor before it.
func TestSettledNumbersPrecedeAClosedStream(t *testing.T) {
	a, b := newSecondOwner(nil), newMember("b")
	a.step(SenderMovedArrived{member("s"), protocol.SenderMoved{Type: "t", Epoch: 2, From: 3, Seq: 3}})
	a.step(PeerClosed{member("s")})
	b.see("a", "b", 3)
	b.arrive("z", 1, "y")
	b.arrive("z", 2, "y")
	require.Empty(t, deliveries(b.arrive("s", 4, "x")))
	require.Len(t, deliveries(b.hear(t, "a", a.see("a", "b", 3))), 1)
	_, dead := b.handOff(2)
	assert.Zero(t, dead)
}

// A node that owns the shard again relays an old notice through its old successor, but forwards the messages that it
// holds to its next one.
func TestNoticeOnAnotherRouteThanItsMessageIsUnconfirmed(t *testing.T) {
	for _, c := range []struct {
		name                string
		holds, hasForwarded bool
	}{{"held", true, false}, {"forwarded", true, true}, {"none", false, false}} {
		t.Run(c.name, func(t *testing.T) {
			arrived := func(seq uint64) Event {
				d := &protocol.Deliver{Type: "t", Epoch: 2, Sender: member("s"), Seq: seq, Entity: "x"}
				return Arrived{member("s"), d}
			}
			a, b := newSecondOwner(nil), newMember("b")
			a.see("a", "b", 3)
			b.see("a", "b", 3)
			a.step(arrived(1))
			a.step(arrived(2))
			a.see("b", "a", 4)
			if c.holds {
				require.Empty(t, deliveries(a.step(arrived(3))))
			}
			if c.hasForwarded {
				a.see("a", "c", 5)
			}
			b.hear(t, "a", a.step(movedFrom(2)))
			assert.Equal(t, c.holds, b.skipThree(t))
		})
	}
}

// A former owner that first sees the next epoch when it is fenced still has the route to itself. A message that took
// that route would be overtaken by the failover.
func TestFormerOwnerKeepsNewMessagesForTheNextRoute(t *testing.T) {
	a := newMember("a")
	a.see("z", "a", 1)
	fenced := protocol.ShardRecord{State: protocol.Fenced, Owner: member("b"), Epoch: 2, Granted: 2, Chain: 2}
	a.step(session.MapChanged{Records: []protocol.ShardRecord{fenced}})
	a.step(Submitted{Entity: "y"})

	homed := protocol.ShardRecord{State: protocol.Homed, Owner: member("c"), Epoch: 3, Granted: 3, Chain: 3}
	var sentUnder []sharding.Epoch
	for _, c := range a.step(session.MapChanged{Records: []protocol.ShardRecord{homed}}) {
		if c, is := c.(*Transmit); is && c.Message.FrameKind() == protocol.FrameDeliver {
			sentUnder = append(sentUnder, c.Message.(*protocol.Deliver).SentUnder())
		}
	}
	assert.Equal(t, []sharding.Epoch{3}, sentUnder)
}
