package session

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A node with many shards names them seldom, unless a Register may mend something.
func TestManyShardsAreRegisteredSeldom(t *testing.T) {
	const shards, began = 10_000, sharding.Instant(time.Second)
	answer := func(s *Session, refused ...protocol.Refusal) {
		ack := &protocol.RegisterAck{Term: 1, ClusterID: sharding.Incarnation{1}, LeaseTTL: 5000, Refused: refused}
		s.Step(began, DirectiveReceived{From: member("c"), Coordinator: true, Message: ack})
	}
	for _, c := range []struct {
		name   string
		happen func(*Session)
		want   time.Duration
	}{
		{"nothing happens", func(*Session) {}, 20 * time.Second},
		{"a start was lost", func(s *Session) { s.assigned++ }, 5 * time.Second},
		{"the lease ends", func(s *Session) { s.leaseUntil = began.Add(7 * time.Second) }, 7 * time.Second},
		{"a Register was lost", func(s *Session) { s.Step(began, MembershipChanged{}) }, 5 * time.Second},
		{"a type is refused", func(s *Session) {
			s.Step(began, MembershipChanged{})
			answer(s, protocol.Refusal{Type: "u", Code: "num_shards"})
		}, 5 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := New(Config{Self: member("a")})
			answer(s)
			owned := []protocol.TypeShards{{Type: "t", Shards: make([]protocol.ShardEpoch, shards)}}
			s.Step(began, OwnedReported{Owned: owned})
			s.assigned, s.leaseUntil = shards, math.MaxInt64
			c.happen(s)
			require.False(t, hasRegister(s.Step(began.Add(c.want-1), Ticked{})))
			require.True(t, hasRegister(s.Step(began.Add(c.want), Ticked{})))
		})
	}
}

func hasRegister(commands []Command) bool {
	for _, c := range commands {
		if send, ok := c.(SendLeader); ok && send.Message.FrameKind() == protocol.FrameRegister {
			return true
		}
	}
	return false
}
