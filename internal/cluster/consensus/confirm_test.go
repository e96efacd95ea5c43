package consensus

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// partitioned drops the writes to some servers, by the first byte of their IDs.
type partitioned struct {
	StreamLayer
	cut *[5]atomic.Bool
}

func (p partitioned) DialRaft(ctx context.Context, to sharding.Incarnation, address string) (net.Conn, error) {
	return silentStream{p.StreamLayer, &p.cut[to[0]]}.DialRaft(ctx, to, address)
}

// A leader is confirmed by one of two other voters, at once, but not by a server without a vote.
func TestOnlyVotersConfirmLeadership(t *testing.T) { bubble.Test(t, testOnlyVotersConfirmLeadership) }

func testOnlyVotersConfirmLeadership(t *testing.T) {
	var cut [5]atomic.Bool
	change := func(c Config) Config { c.Heartbeat, c.Stream = calm, partitioned{c.Stream, &cut}; return c }
	voters := threeVoters(t, func(_ int, c Config) Config { return change(c) })
	spare := &server{id: sharding.Incarnation{4}, dir: t.TempDir(), change: change}
	start(t, spare)
	servers := append(slices.Clone(voters), spare)
	defer closeAll(t, servers)
	tell(knownAs(servers...), servers...)
	c := &committer{t: t}
	leader := c.commit(1, servers...)
	eventually(t, "the spare follows", func() bool { return c.on(spare) })
	followers := followersOf(leader, voters)
	require.False(t, followers[0].ConfirmLeadership(t.Context()))

	cut[followers[0].id[0]].Store(true)
	for range 20 {
		began := time.Now()
		require.True(t, leader.ConfirmLeadership(t.Context()))
		require.Less(t, time.Since(began), calm/20, "it does not wait for a periodic heartbeat")
	}
	cut[followers[1].id[0]].Store(true)
	require.False(t, leader.ConfirmLeadership(t.Context()))
}
