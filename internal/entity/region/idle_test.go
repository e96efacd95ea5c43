package region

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
		{"a start was lost", func(s *Session) { s.mine++ }, 5 * time.Second},
		{"the lease ends", func(s *Session) { s.leaseUntil = began.Add(7 * time.Second) }, 7 * time.Second},
		{"a Register was lost", func(s *Session) { s.Step(began, MembershipChanged{}) }, 5 * time.Second},
		{"a type is refused", func(s *Session) {
			s.Step(began, MembershipChanged{})
			answer(s, protocol.Refusal{Type: "u", Code: "num_shards"})
		}, 5 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := NewSession(SessionConfig{Self: member("a")})
			answer(s)
			owned := []protocol.TypeShards{{Type: "t", Shards: make([]protocol.ShardEpoch, shards)}}
			s.Step(began, OwnedReported{Owned: owned})
			s.mine, s.leaseUntil = shards, math.MaxInt64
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

// A renewal lists the shards anew only after a change. It never extends one that is gone or fenced.
func TestRenewalsShareTheirList(t *testing.T) {
	r, at, records := many(t)
	renew := func() []protocol.ShardEpoch {
		at = at.Add(time.Second)
		return r.Step(at, Covered{Revision: sharding.Revision{Index: 1}, Until: math.MaxInt64})[0].(ExtendLocal).Shards
	}
	first := renew()
	require.Same(t, &first[0], &renew()[0])

	records[0].Owner, records[0].Epoch = member("b"), 2
	r.Step(at, MapChanged{Revision: sharding.Revision{Index: 2}, Records: records[:1]})
	require.EqualValues(t, 1, renew()[0].Shard)

	records[1].State = protocol.Fenced
	r.Step(at, MapChanged{Revision: sharding.Revision{Index: 3}, Records: records[1:2]})
	require.EqualValues(t, 2, renew()[0].Shard)
}
