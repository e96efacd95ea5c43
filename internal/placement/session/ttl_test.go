package session

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// After the TTL was lowered a node renews at the pace of the new one at once: the renewal that it had put off would
// come after the lease has lapsed.
func TestLoweredTTLIsRenewedInTime(t *testing.T) {
	at := func(ms int64) sharding.Instant { return sharding.Instant(ms * int64(time.Millisecond)) }
	leader := member("l")
	s := New(Config{Self: member("self")})
	renewal := func(out []Command) (r *protocol.Renew) {
		for _, c := range out {
			if c, ok := c.(SendLeader); ok {
				if m, ok := c.Message.(*protocol.Renew); ok {
					r = m
				}
			}
		}
		return r
	}
	say := func(ms int64, m protocol.Directive) []Command {
		return s.Step(at(ms), DirectiveReceived{From: leader, Coordinator: true, Message: m})
	}
	first := renewal(say(100, &protocol.RegisterAck{Term: 3, ClusterID: cluster("c"), LeaseTTL: 30_000}))
	require.NotNil(t, first)
	say(110, &protocol.LeaseAck{Term: 3, Seq: first.Seq, SentAt: first.SentAt, TTL: 900, Active: protocol.Version})
	assert.Nil(t, renewal(s.Step(at(300), Ticked{})))
	next := renewal(s.Step(at(410), Ticked{}))
	require.NotNil(t, next, "the lease ends at 1000")
	assert.Equal(t, 900*time.Millisecond, s.Authority().TTL)
	assert.Equal(t, uint8(protocol.Version), s.Authority().Active)

	say(420, &protocol.LeaseAck{Term: 3, Seq: next.Seq, SentAt: next.SentAt, TTL: 30_000, Active: protocol.OldestPeer})
	assert.Equal(t, 30*time.Second, s.Authority().TTL)
	assert.Equal(t, uint8(protocol.Version), s.Authority().Active, "a version is active for good")
}
