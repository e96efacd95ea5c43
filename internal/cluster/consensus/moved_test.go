//go:build !race

// When a pipeline fails, hashicorp/raft 1.8.0 logs the peer without its lock (pipelineSend), which races with a change
// of that peer's address. The test in this file provokes both at once.

package consensus

import (
	"context"
	"net"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// whereabouts are where servers are now, as gossip knows it.
type whereabouts struct {
	mu sync.Mutex
	at map[sharding.Incarnation]string
}

func (w *whereabouts) set(servers ...*server) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.at = map[sharding.Incarnation]string{}
	for _, s := range servers {
		w.at[s.id] = s.addr
	}
}

// movingStream seeks a server where it is now, whatever raft's log says.
type movingStream struct {
	StreamLayer
	where *whereabouts
}

func (s movingStream) DialRaft(ctx context.Context, to sharding.Incarnation, address string) (net.Conn, error) {
	s.where.mu.Lock()
	if at := s.where.at[to]; at != "" {
		address = at
	}
	s.where.mu.Unlock()
	return s.StreamLayer.DialRaft(ctx, to, address)
}

// All servers come back at other addresses at once, and then exchange them. They elect a leader each time, which notes
// in raft's configuration where they are, its own address too; nobody loses its vote.
func TestAllComeBackElsewhere(t *testing.T) { bubble.Test(t, testAllComeBackElsewhere) }

func testAllComeBackElsewhere(t *testing.T) {
	where := &whereabouts{}
	servers := threeVoters(t, func(_ int, c Config) Config { c.Stream = movingStream{c.Stream, where}; return c })
	known := func() (out []Server) {
		for _, s := range servers {
			out = append(out, Server{ID: s.id, Address: s.addr, Up: true, Registered: true})
		}
		return out
	}
	move := func(to func(i int) string) {
		for _, s := range servers {
			require.NoError(t, s.Close())
		}
		var addresses []string
		for i := range servers {
			addresses = append(addresses, to(i))
		}
		for i, s := range servers {
			s.addr = addresses[i]
			start(t, s)
		}
		where.set(servers...)
		eventually(t, "somebody leads", func() bool { return leaderOf(servers) != nil })
		eventually(t, "the leader notes where they are", func() bool {
			leader := leaderOf(servers)
			if leader == nil {
				return false
			}
			leader.SetKnown(known())
			configured, err := leader.latestServers()
			require.NoError(t, err)
			voters, noted := 0, 0
			for _, entry := range configured {
				if entry.Voter {
					voters++
				}
				for _, s := range servers {
					if s.id == entry.ID && s.addr == entry.Address {
						noted++
					}
				}
			}
			require.Equal(t, 3, voters)
			return noted == 3
		})
	}
	move(func(int) string { return "" })
	was := []string{servers[0].addr, servers[1].addr, servers[2].addr}
	move(func(i int) string { return was[(i+1)%3] })
	for _, s := range servers {
		require.NoError(t, s.Close())
	}
}
