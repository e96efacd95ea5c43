package node

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// neighbour returns another key of the shard of the room "0".
func (r *simRooms) neighbour() string {
	shards := uint32(r.s.shards)
	for i := 1; ; i++ {
		if sharding.ShardOf(fmt.Sprint(i), shards) == sharding.ShardOf("0", shards) {
			return fmt.Sprint(i)
		}
	}
}

// The room "0" is a lobby that never ends. A match begins in its shard shortly before the deadline.
func TestProxyDrainLetsALateSessionFinish(t *testing.T) {
	for _, waitFor := range []string{config.WaitForStreams, config.WaitForKeys} {
		bubble.Run(t, waitFor, func(t *testing.T) {
			s, r := startSlowRooms(t, func(t *Type) {
				t.Proxy.WaitFor, t.Proxy.MoveWait, t.IdleTimeout = waitFor, 30*time.Second, 5*time.Second
			})
			owner, via := r.placeOnFollower()
			r.mustConnect(via, "0")
			r.setDrain(owner, true)
			s.sleep(28 * time.Second)
			edit := func() (roomReply, error) { return r.edit(s.ctx, via, r.neighbour()) }
			leave := func() error { return nil }
			if waitFor == config.WaitForStreams {
				match := r.mustConnect(via, r.neighbour())
				edit, leave = match.edit, match.Close
			}
			for range 8 {
				reply, err := edit()
				require.NoError(t, err)
				require.Equal(t, owner, reply.server)
				s.sleep(2 * time.Second)
			}
			leave()
			s.sleep(10 * time.Second)
			assert.NotEqual(t, owner, r.mustEdit(via, "0").server, "the lobby has had its time")
		})
	}
}

func TestProxyRoomDoesNotWaitForALongPoll(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startSlowRooms(t, func(t *Type) { t.Proxy.MoveWait = time.Second })
		owner, via := r.placeOnFollower()
		socket := r.mustConnect(via, r.neighbour())
		go r.get(s.ctx, via, "/rooms/0/slow?1m", http.Header{})
		s.sleep(2 * time.Second)
		r.setDrain(owner, true)
		io.Copy(io.Discard, socket)
		closed := time.Now()
		assert.NotEqual(t, owner, r.mustEdit(via, r.neighbour()).server)
		assert.Less(t, time.Since(closed), time.Second)
	})
}

// simRooms checks each edit for an old copy.
func TestProxyServerForgetsAfterAFailover(t *testing.T) {
	for _, name := range []string{"kill", "pause", "isolate"} {
		bubble.Run(t, name, func(t *testing.T) {
			s, r := startSlowRooms(t, func(t *Type) { t.Proxy.Forget = "/forget" })
			r.forgets.Store(true)
			owner, via := r.placeOnFollower()
			require.Equal(t, owner, r.mustEdit(via, "0").server)
			assert.Equal(t, http.StatusNotFound, r.status(via, "POST /forget", "Content-Length: 0"))
			faults, _ := selectFaults(name)
			heal := faults[0].inject(s, s.machines[owner])
			s.sleep(20 * time.Second)
			require.NotEqual(t, owner, r.mustEdit(via, "0").server)
			heal()
			s.sleep(time.Minute)
			r.move("0", owner)
			s.sleep(time.Second)
			assert.Equal(t, owner, r.mustEdit(via, "0").server)
		})
	}
}

// Every shard has an open socket, so none returns by itself, and the rebalance has to refill the node.
func TestProxyRefillIsNotPacedByItsWaits(t *testing.T) {
	const shards = 1024
	for name, release := range map[string]string{"release_after": "", "release": "/save"} {
		bubble.Run(t, name, func(t *testing.T) {
			s, r := startRooms(t, func(t *Type) {
				t.Shards, t.Strategy, t.Budget, t.Place = shards, "builtin:leastshard", time.Minute, "eager"
				t.Proxy.Release = release
			})
			r.mux.HandleFunc("/save", func(http.ResponseWriter, *http.Request) { bubble.Sleep(300 * time.Millisecond) })
			keys := map[sharding.ShardID]string{}
			for i := 0; len(keys) < shards; i++ {
				keys[sharding.ShardOf(fmt.Sprint(i), shards)] = fmt.Sprint(i)
			}
			m, entry := s.machines[2], s.machines[0].process.Load()
			m.terminate()()
			ctx, cancel := context.WithCancel(s.ctx)
			defer cancel()
			for _, key := range keys {
				_, err := r.connect(ctx, 0, key)
				require.NoError(t, err)
			}
			m.start()
			await := func(least int) time.Duration {
				for began := time.Now(); ; s.sleep(100 * time.Millisecond) {
					owned := 0
					for _, key := range keys {
						if string(entry.data.Locate(simRoomType, key).Owner.Node) == m.name {
							owned++
						}
					}
					if owned >= least {
						return time.Since(began)
					}
					require.Less(t, time.Since(began), 2*time.Minute)
				}
			}
			await(1)
			took := await(shards/3 - 2)
			t.Log("refilled in", took)
			assert.Less(t, took, 10*time.Second)
		})
	}
}

// Sockets that stay open beside a long poll leave enough time for a server whose releases are slow.
func TestProxyLongPollCostsNoRelease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const rooms = 250
		s, r := startSlowRooms(t, func(t *Type) { t.Proxy.MoveWait, t.Proxy.Release = time.Second, "/save" })
		var saved atomic.Int32
		r.mux.HandleFunc("/save", func(_ http.ResponseWriter, req *http.Request) {
			if sleepIn(req.Context(), time.Second) && req.Header.Get("Drover-Key") != "0" {
				saved.Add(1)
			}
		})
		owner, via := r.placeOnFollower()
		for i, open := 1, 0; open < rooms; i++ {
			if sharding.ShardOf(fmt.Sprint(i), 6) == sharding.ShardOf("0", 6) {
				open++
				c := r.mustConnect(via, fmt.Sprint(i))
				_, err := c.edit()
				require.NoError(t, err)
				go io.Copy(io.Discard, c)
			}
		}
		go r.get(s.ctx, via, "/rooms/0/slow?1m", http.Header{})
		s.sleep(2 * time.Second)
		r.setDrain(owner, true)
		s.sleep(30 * time.Second)
		assert.EqualValues(t, rooms, saved.Load())
	})
}

// An unsaved copy stays current for as long as its shard has no other owner.
func TestProxyKeepsItsCopyThroughLostLeases(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startSlowRooms(t, func(t *Type) { t.Proxy.Forget, t.Place = "/drop", "eager" })
		var drops atomic.Int32
		r.mux.HandleFunc("/drop", func(http.ResponseWriter, *http.Request) { drops.Add(1) })
		owner, via := r.placeOnFollower()
		for i := range s.machines {
			if i != owner {
				r.setDrain(i, true)
			}
		}
		s.sleep(5 * time.Second)
		first := r.mustEdit(via, "0")
		drops.Store(0)
		for range 2 {
			heal := s.isolate(s.machines[owner])
			s.sleep(20 * time.Second)
			heal()
			s.sleep(40 * time.Second)
		}
		assert.Equal(t, first.epoch+2, r.mustEdit(via, "0").epoch)
		assert.Zero(t, drops.Load())
	})
}
