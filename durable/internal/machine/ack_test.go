package machine_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// pair is a sender and a receiver, whose messages arrive when the test says so.
type pair struct {
	*network
	a, b *simulated
}

func newPair(t *testing.T) pair {
	n := newNetwork(t, relayKind(rand.New(rand.NewPCG(0, 0)), new(bool)), "a", "b")
	return pair{n, n.entities["a"], n.entities["b"]}
}

// step commits what both have handled, and then runs the latest event of the network.
func (p pair) step() {
	p.commit()
	last := p.flight[len(p.flight)-1]
	p.flight = p.flight[:len(p.flight)-1]
	last()
	p.commit()
}

func (p pair) commit() {
	for _, s := range []*simulated{p.a, p.b} {
		for ; len(s.uncommitted) > 0; s.uncommitted = s.uncommitted[1:] {
			s.uncommitted[0]()
		}
	}
}

// send has the sender start a Send, which is applied. Its receipt is the latest event of the network.
func (p pair) send() {
	start, err := wire.EncodeCommand(relayTo.Name, note{To: "b", N: 1})
	require.NoError(p.t, err)
	p.a.handle(sharding.Incoming{Payload: start}, nil)
	p.step()
}

// startAck waits for the sender's ack, and returns its message.
func (p pair) startAck() []byte {
	require.NotZero(p.t, p.a.entity.Expires())
	p.now = time.Unix(0, p.a.entity.Expires())
	p.a.handle(sharding.Incoming{}, nil)
	p.commit()
	return p.payload
}

func TestOneAckFollowsManySends(t *testing.T) {
	p := newPair(t)
	began := p.now
	for range 5 {
		p.send()
		p.step()
		p.now = p.now.Add(time.Second)
	}
	assert.Len(t, p.b.retained(), 1)
	assert.Zero(t, p.a.entity.Report(keeper.Inspect).Open, "an ack is not work")
	before := p.b.entity.Report(keeper.Inspect).Senders

	p.a.crash()
	p.startAck()
	assert.Equal(t, delivery.AckDelay, p.now.Sub(began))
	p.step()
	p.step()
	assert.Empty(t, p.b.retained())
	p.a.crash()
	assert.Zero(t, p.a.entity.Expires())
	after := p.b.entity.Report(keeper.Inspect).Senders
	assert.Equal(t, &keeper.Senders{Count: 1, Bytes: 32}, after)
	assert.Greater(t, before.Bytes, after.Bytes)
}

func TestShortAnswerCostsNoAck(t *testing.T) {
	p := newPair(t)
	for range 6 {
		p.send()
		p.step()
	}
	p.startAck()
	p.step()
	p.step()
	require.Zero(t, p.a.entity.Expires())
	p.send()
	p.step()
	assert.Zero(t, p.a.entity.Expires())
	assert.Len(t, p.b.retained(), 1)
}

// An ack does not remove the answer to a later Send, even if the sender has gone back in time and repeats its number.
func TestLateAck(t *testing.T) {
	for _, restored := range []bool{false, true} {
		p := newPair(t)
		p.a.handle(sharding.Incoming{Payload: wire.JSONCommand(relayTo.Name, []byte(`{"To":"b"}`))}, nil)
		p.commit()
		backup, taken := copyOf(&p.a.committed), p.now
		p.send()
		p.step()
		late := p.startAck()
		if restored {
			p.now = taken
			p.a.restore(backup)
		}
		p.send()
		p.b.handle(sharding.Incoming{Payload: late}, nil)
		p.commit()
		assert.Len(t, p.b.retained(), 1)
	}
}

// An ack whose position rises while it is in flight is sent again.
func TestAckThatIsOvertaken(t *testing.T) {
	p := newPair(t)
	p.send()
	p.step()
	p.startAck()
	first := p.flight[len(p.flight)-1]
	p.send()
	p.step()
	first()
	p.step()
	assert.Len(t, p.b.retained(), 1)
	p.startAck()
	p.step()
	assert.Empty(t, p.b.retained())
}

func TestAckIsGivenUp(t *testing.T) {
	p := newPair(t)
	p.send()
	p.step()
	began := p.now
	for range delivery.MaxAckTries {
		p.startAck()
		p.flight[len(p.flight)-2]() // its timeout
		assert.Zero(t, p.a.entity.Stuck())
	}
	assert.Zero(t, p.a.entity.Expires())
	assert.InDelta(t, 48, p.now.Sub(began).Hours(), 4)
}

// A full disk refuses the row of another attempt, which would hold up the entity's alarms and expiry.
func TestAckIsGivenUpOnAFullDisk(t *testing.T) {
	p := newPair(t)
	p.send()
	p.step()
	p.startAck()
	p.a.diskFull = true
	p.flight[len(p.flight)-2]() // its timeout
	assert.Zero(t, p.a.entity.Expires())
}

// Acks between the Sends in a mailbox do not divide them among calls of the service, and create no entity.
func TestAcksShareACallWithSends(t *testing.T) {
	r, at := newServiceRig(t), delivery.Position{Epoch: 1, Number: 1}
	send := func(from byte) []byte {
		return delivery.Encode(delivery.Batch{
			From:  sharding.Incarnation{from},
			Sends: []delivery.Envelope{{Position: at, Payload: commandOf("1"), WantsReply: true}},
		})
	}
	ack := func(from byte) []byte {
		return delivery.Encode(delivery.Batch{From: sharding.Incarnation{from}, Acked: &at})
	}
	assert.Empty(t, r.handle(ack(1)).Rows)
	r.together(send(1), send(2))
	r.service.calls = 0
	r.together(ack(1), send(3), ack(2), send(4))
	assert.Equal(t, 1, r.service.calls)
	for from, lost := range map[byte]bool{1: true, 2: true, 3: false, 4: false} {
		out := r.handle(send(from))
		var got delivery.Receipt
		require.NoError(t, delivery.Decode(out.Reply, &got))
		assert.Equal(t, lost, got.Answers[0].Lost, from)
		assert.Empty(t, out.Rows, "a duplicate is not applied")
	}
}
